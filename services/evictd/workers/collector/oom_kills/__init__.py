"""Explain the kernel's OOM kills. Start reading at `monitor`."""
