"""The Python scripts that `./install` runs in evictd's container."""

from datetime import UTC, datetime
from pathlib import Path

import pytest
from deploy.container.finish_restores import choose_next, explain_staying
from deploy.container.set_act_mode import set_act_mode

from evictd.config import load
from evictd_schemas import Stopped

OTHER = "lastResort: none"
EDITS = {
    f"mode: observe # trial\n{OTHER}\n": f"mode: act # trial\n{OTHER}\n",
    "\ufeffmode: observe\n": "\ufeffmode: act\n",
    '{"mode": "observe"}': '{"mode": "act"}',
    '{\n\t"mode": "observe"\n}': '{\n\t"mode": "act"\n}',
    '{"lastResort": "none"}': '{"mode": "act", "lastResort": "none"}',
    "{}\n": '{"mode": "act"}\n',
    "{mode: observe}\n": '{mode: "act"}\n',
    "  mode: observe\n": "  mode: act\n",
    f"  {OTHER}\n": f"  mode: act\n  {OTHER}\n",
    "\"mode\": 'dry-run'\n": '"mode": act\n',
    f"mode:\n{OTHER}\n": f"mode: act\n{OTHER}\n",
    "mode: # later\n": "mode: act # later\n",
    "mode:\tobserve\n": "mode:\tact\n",
    "mode:\n  observe\n": "mode:\n  act\n",
    f"mode: >-\n  observe\n{OTHER}\n": f"mode: act\n{OTHER}\n",
    f"---\n{OTHER}\n...\n": f"---\nmode: act\n{OTHER}\n...\n",
    f"{OTHER}\r\n...\r\n": f"mode: act\r\n{OTHER}\r\n...\r\n",
    f"{OTHER}\r\n": f"{OTHER}\r\n\r\nmode: act\r\n",
    OTHER: f"{OTHER}\nmode: act\n",
    "# größe\r\n": "# größe\r\nmode: act\r\n",
    "# größe 🐘\nmode: observe": "# größe 🐘\nmode: act",
    "mode: 'act'\n": "mode: 'act'\n",
}


@pytest.mark.parametrize(("before", "after"), EDITS.items())
def test_act_changes_only_the_mode(tmp_path: Path, before: str, after: str) -> None:
    file = tmp_path / "evictd.yaml"
    file.write_bytes(before.encode())
    inode = file.stat().st_ino
    set_act_mode(file)
    assert (file.read_bytes().decode(), file.stat().st_ino) == (after, inode)
    assert load(file).configuration.mode == "act"


def build_record(**fields: object) -> Stopped:
    defaults = {"uid": "1", "time": datetime(2026, 1, 1, tzinfo=UTC), "signal": "memory.available"}
    return Stopped(**defaults | fields)


@pytest.mark.parametrize("policy", ["auto", "manual", "never"])
def test_uninstall_starts_only_automatic_restores(policy: str) -> None:
    assert bool(explain_staying(build_record(restore=policy))) == (policy != "auto")


def test_dependency_is_started_first() -> None:
    records = {
        "shop/app": build_record(depends_on=("shop/cache",)),
        "shop/cache": build_record(depends_on=("shop/db", "shop/queue")),
    }
    assert choose_next(records) == "shop/cache"
