"""`evictd doctor` and `evictd status` describe the running installation."""

import json
from pathlib import Path

from tests.integration.deployment import Deployment, until
from tests.integration.doctor_runs import parse_findings, run_cli

from evictd.framework.journal.store import Store


def test_evictd_runs_with_damaged_journals_and_reports_them(tmp_path: Path) -> None:
    store = Store(tmp_path / "state/responder.journal")
    store.open()
    store.write([("shop/web", b'{"pod": 7}', b"[]")], {}, None)
    store.close()
    (tmp_path / "state/controller.journal").write_bytes(bytes(8192))
    deployment = Deployment(directory=tmp_path, settings={})
    with deployment.running("up"):
        until(
            "both damaged journals are reported",
            lambda: deployment.status("up")["message"].count("was damaged") == 2,
        )
        findings = parse_findings(run_cli(tmp_path, "-o", "json", **deployment.environment))
        status = run_cli(tmp_path, subcommand="status", **deployment.environment)
    assert "controller.journal.damaged-" in status.stdout
    assert [item["state"] for item in findings["damaged state"]] == ["problem", "problem"]
    assert findings["workers"][0]["state"] == "ok"
    assert findings["broker access"][0]["text"] == "user operator can publish"
    assert "journal" not in findings


def test_unapplied_settings_are_reported_to_a_restricted_user(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings={"mode": "observe"})
    with deployment.running("up"):
        until(
            "a decision is published",
            lambda: deployment.subscriber.latest(f"{deployment.root}/decision"),
        )
        arguments = ("--login", "viewer", "-o", "url")
        url = run_cli(
            tmp_path, *arguments, subcommand="client-config", **deployment.environment
        ).stdout.strip()
        changed = deployment.environment | {
            "EVICTD_MODE": "act",
            "EVICTD_RESPONDERS": json.dumps([{"name": "acme.io/drain", "command": ["true"]}]),
        }
        result = run_cli(tmp_path, "-o", "json", "--broker", url, **changed)
    findings = parse_findings(result)
    assert findings["running mode"][0]["text"] == "the workers run in mode observe, not act"
    assert "acme.io/drain is not running" in findings["responders"][0]["text"]
    assert (findings["broker access"][0]["state"], result.stderr) == ("ok", "")
