"""Keep a container host alive when memory, disk, inodes or PIDs run low."""
