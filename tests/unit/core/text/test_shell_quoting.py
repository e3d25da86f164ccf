"""A suggested command still names the right path after it has been displayed."""

import os
import subprocess

import pytest

from evictd.core.text.formatting import quote_for_shell, sanitize_text


@pytest.mark.parametrize("path", ["/a  b", "/a\t1", "/é\u00a0b", "/it's\n\\n $HOME!", "/\udcff"])
def test_shell_reads_the_original_path(path: str) -> None:
    command = sanitize_text(f"printf %s {quote_for_shell(path)}")
    assert subprocess.check_output(["bash", "-c", command]) == os.fsencode(path)
