"""A QEMU guest with cgroup v2, and the images that it boots from."""
