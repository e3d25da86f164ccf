"""Tables round the exact amounts in the kubelet's eviction message."""

import pytest

from evictd.views.formatting import round_amounts


@pytest.mark.parametrize(
    ("signal", "message", "rounded"),
    [
        (
            "memory.available",
            "quantity: 200Mi, available: 190416Ki. ",
            "quantity: 200Mi, available: 186Mi. ",
        ),
        ("memory.available", "was using 1610612737, request is 0", "was using 1.5Gi, request is 0"),
        (
            "nodefs.available",
            "quantity: 1536Mi, available: 1000.5Ki.",
            "quantity: 1.5Gi, available: 1000.5Ki.",
        ),
        ("pid.available", "available: 4096. ", "available: 4096. "),
        (None, "available: 4096. ", "available: 4096. "),
    ],
)
def test_only_byte_counts_are_rounded(signal: str | None, message: str, rounded: str) -> None:
    assert round_amounts(signal, message) == rounded
