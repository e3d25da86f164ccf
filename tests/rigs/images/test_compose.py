"""Image garbage collection with the mounts and rights of the shipped Compose file. Needs root."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from tests.rigs.images.host import connect

from lab.compose_stack import FULL, build_stack
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, make_engine
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(1200)

SETTINGS = """
mode: act
lastResort: none
reclaim:
  unusedImages: {enabled: true, remove: ["shop/*"], gracePeriod: 2s}
"""


def test_compose_stack_makes_room_for_deployments(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy")
    shutil.copy(ROOT / FULL[0], tmp_path)
    file, archive = tmp_path / "deploy/evictd.yaml", tmp_path / "images.tar"
    file.write_text(file.read_text() + SETTINGS)
    with make_engine() as builder:
        builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        stack = replace(build_stack(builder), checkout=tmp_path)
        names = set(stack.compose("config", "--images").split())
        builder.docker("save", f"--output={archive}", *names)
    with make_engine(ENGINE_DATA_MIB="800") as engine:
        engine.docker("load", f"--input={archive}")
        archive.unlink()
        host = connect(engine, tmp_path)
        stack = replace(stack, engine=engine, variables={"DOCKER_SOCKET": str(engine.socket)})
        with stack.up():
            size = host.available_bytes() // 10
            for number in range(1, 31):
                host.load(size, f"shop/web:{number}")
                assert host.usage_percent() < 100
                stack.until("usage is below the threshold", lambda: host.usage_percent() < 85)
                host.replace(number, f"shop/web:{number}")
            logs = stack.compose("logs")
            assert "ImageGCFinished" in logs
            assert "EvictionRequested" not in logs
            assert host.list_tags() >= {"28", "29", "30"}
