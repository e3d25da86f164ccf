"""Sizes on the command line."""

import click
import pytest

from evictd.interfaces.cli.parameter_types import Size


@pytest.mark.parametrize(
    ("text", "size"), [("0", 0), ("512Ki", 1 << 19), ("1M", 10**6), ("1048576", 1 << 20)]
)
def test_size_with_a_unit_or_in_plausible_bytes_is_accepted(text: str, size: int) -> None:
    assert Size().convert(text, None, None) == size


@pytest.mark.parametrize("text", ["2048", "1.5", "1048575"])
def test_small_size_without_a_unit_is_refused(text: str) -> None:
    with pytest.raises(click.BadParameter, match=f"did you mean {text}Mi"):
        Size().convert(text, None, None)
