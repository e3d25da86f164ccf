"""What fills a disk, and what a reclaim freed."""
