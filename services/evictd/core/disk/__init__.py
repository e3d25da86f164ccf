"""What is on a disk, when images are collected, and what a reclaim keeps."""
