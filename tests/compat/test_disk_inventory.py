"""The disk inventory and history of a Docker host on which the volume `uploads` was growing."""

import json
from datetime import timedelta

import msgspec
import pytest
from tests.compat.conftest import for_releases_with
from tests.compat.stored_formats import find_lost_fields

from evictd.core.usage import history as usage_history
from evictd.workers.collector.inventory.accounting import Accountant, DiskConsumer, Survey
from evictd.workers.collector.inventory.service import FILE_NAME
from evictd.workers.collector.sources.disk import FileSystem
from evictd_schemas import DiskInventory, Moment

FILE = "disk-inventory.json"
DISK = FileSystem(device="vda", available_bytes=0, capacity_bytes=1 << 30, inodes_free=0, inodes=0)

pytestmark = for_releases_with(FILE)


@pytest.fixture
def inventory(release):
    return msgspec.json.decode((release / FILE).read_bytes(), type=DiskInventory)


def find_volume(inventory):
    (volume,) = (item for item in inventory.file_systems[0].items if item.name == "uploads")
    return volume


def test_retained_inventory_opens_without_loss(release, inventory):
    stored, encoded = (release / FILE).read_bytes(), msgspec.json.encode(inventory)
    assert list(find_lost_fields(json.loads(stored), json.loads(encoded))) == []


def test_trend_continues_from_the_stored_history(release, inventory):
    accountant, volume = Accountant(), find_volume(inventory)
    accountant.histories = usage_history.decode((release / "state" / FILE_NAME).read_bytes())
    survey = Survey(
        moment=Moment(time=inventory.time + timedelta(seconds=60)),
        file_systems={"nodefs": DISK},
        consumers=[DiskConsumer(file_system="nodefs", item=volume)],
    )
    expected = msgspec.structs.replace(volume.trend, seconds=volume.trend.seconds + 60)
    assert find_volume(accountant.build(survey)).trend == expected
