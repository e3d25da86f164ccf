"""Process file descriptors work whether or not Python was built with them."""

import os
import signal
import subprocess

import pytest

from evictd.runtimes.pidfds import open_pidfd, signal_pidfd


@pytest.mark.parametrize("is_built_in", [True, False])
def test_signal_reaches_the_process_until_it_is_gone(monkeypatch, is_built_in):
    if not is_built_in:
        monkeypatch.delattr(os, "pidfd_open", raising=False)
        monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)
    with subprocess.Popen(["sleep", "30"]) as child:
        descriptor = open_pidfd(child.pid)
        signal_pidfd(descriptor, signal.SIGTERM)
    assert child.returncode == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        signal_pidfd(descriptor, signal.SIGTERM)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        open_pidfd(child.pid)
