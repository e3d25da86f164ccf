"""What an operator does before and after an upgrade from the previous release, in any deployment.

The host runs the project `shop`, and evictd is in mode `act`.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.lab.installer import SHOP

from lab.paths import ROOT
from lab.worker_processes import until

PREVIOUS_RELEASE = "8e86fd39"
GATEWAY = "http://127.0.0.1:18880"
CURL = "curl --silent --noproxy '*'"
STATUS_CODE = f"{CURL} --output /dev/null --write-out '%{{http_code}}'"
SAVE_LOGIN = "evictd client-config -o script | sh"

Shell = Callable[[str], str]
"""Runs a script in the checkout, where `evictd` is a command. Returns its output."""


@dataclass(frozen=True, kw_only=True)
class State:
    """What an upgrade must keep."""

    running: set[str]
    holds: dict[str, Any]
    requests: dict[str, Any]
    evictions: dict[str, tuple[str, bool]]
    """Each target's Eviction, as its UID and whether the target was evicted."""
    history: Any


def list_running(shell: Shell) -> set[str]:
    return set(shell("docker ps --filter name=shop- --format '{{.Names}}'").split())


def read_retained(shell: Shell, client: str, topic: str) -> dict[str, Any]:
    """Return the retained messages by topic. The client exits with 27 when its time is up."""
    output = shell(f"{client} -v -W 1 -t 'evictd/v1/+/{topic}' 2>/dev/null || [ $? = 27 ]")
    lines = (line.partition(" ") for line in output.splitlines())
    return {name: json.loads(body) for name, _, body in lines}


def is_evicted(eviction: dict[str, Any]) -> bool:
    conditions = eviction["status"].get("conditions", [])
    return any((item["type"], item["status"]) == ("TargetEvicted", "True") for item in conditions)


def read_state(shell: Shell, client: str) -> State:
    (accepted,) = read_retained(shell, client, "holds").values()
    return State(
        running=list_running(shell),
        holds=accepted["holds"],
        requests=read_retained(shell, client, "evictionrequests/+/+/+/+"),
        evictions={
            item["spec"]["target"]["pod"]["name"]: (item["metadata"]["uid"], is_evicted(item))
            for item in read_retained(shell, client, "evictions/+/+").values()
        },
        history=json.loads(shell("evictd history -o json")),
    )


def create_state(shell: Shell) -> State:
    """Stop `shop/worker` by request, and let a request for `shop/app` wait for a hold."""
    shell(f"{SAVE_LOGIN}; test -f ~/.config/mosquitto_pub -a -f ~/.config/mosquitto_sub")
    # With `--wait`, the command would delete its finished request.
    shell("evictd request shop/worker; evictd hold 2h shop/app; evictd request shop/app")
    until("the stop is recorded", lambda: "worker" in shell("evictd history"), poll_seconds=1)

    state = read_state(shell, "mosquitto_sub")
    assert state.running == SHOP - {"shop-worker-1"}
    assert (len(state.holds), len(state.requests)) == (1, 2)
    assert sorted(evicted for _, evicted in state.evictions.values()) == [False, True]
    return state


def check_upgrade_steps(shell: Shell, before: State) -> None:
    """Follow the changelog once the new release runs, and use what the previous one left."""
    shell(SAVE_LOGIN)
    assert shell("cd ~/.config; find . -name 'mosquitto_*' | sort").split() == [
        "./evictd/mosquitto_pub",
        "./evictd/mosquitto_sub",
    ]
    for client in ("./sub", "XDG_CONFIG_HOME=~/.config/evictd mosquitto_sub"):
        assert read_state(shell, client) == before

    check_gateway_access(shell)

    status = shell("evictd status --check")
    assert any(line.startswith("stopped:") and "shop/worker" in line for line in status.split("\n"))
    assert "shop/app" in json.dumps(json.loads(shell("evictd status -o json"))["holds"])
    assert "shop/app" in shell("evictd rank")

    shell("evictd restore shop/worker")
    assert list_running(shell) == SHOP

    shell("evictd hold --end")
    until(
        "the request proceeds",
        lambda: list_running(shell) == SHOP - {"shop-app-1"},
        poll_seconds=1,
    )

    for topic in before.requests:
        shell(f"./pub -q 1 -r -n -t {topic}")
    assert not read_retained(shell, "./sub", "evictionrequests/+/+/+/+")


def check_gateway_access(shell: Shell) -> None:
    """The API and the metrics need the token, and a link signs in once."""
    token = shell("evictd sign-in --token 2>/dev/null").strip()
    for path, expected in (("api/v1/nodes", "shop/worker"), ("metrics", "evictd_worker_up")):
        assert shell(f"{STATUS_CODE} {GATEWAY}/{path}") == "401"
        assert expected in shell(f"{CURL} --fail --oauth2-bearer {token} {GATEWAY}/{path}")

    address, _, code = shell("evictd sign-in 2>/dev/null").strip().partition("#code=")
    assert address == f"{GATEWAY}/"
    sign_in = f"{STATUS_CODE} -X POST -c ~/cookies --oauth2-bearer {code} {address}api/v1/session"
    assert shell(sign_in) == "200"
    assert shell(f"{STATUS_CODE} -b ~/cookies {GATEWAY}/api/v1/nodes") == "200"
    assert shell(sign_in) == "401"


def check_password_change(shell: Shell, program: str) -> None:
    """Run the manual's command that starts with `program`. The old password must stop working."""
    page = (ROOT / "docs/deployments/installation.md").read_text()
    block = page.partition("To change the password")[2].split("```")[1]
    block = block.replace("&&\n", "&& ").replace("/path/to/evictd", ".")
    (command,) = (line for line in block.splitlines() if line.startswith(program))

    shell(f"{command}; evictd wait")

    assert "not authori" in shell("! ./sub -E -t evictd/v1/# 2>&1").lower()
    shell(f"{SAVE_LOGIN}; ./sub -E -t evictd/v1/#")
    assert "shop/worker" in shell("evictd history")
