"""Access to the operating system: clocks, threads, logs, files and kernel values."""
