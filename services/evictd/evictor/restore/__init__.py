"""Start stopped workloads again when there is headroom for them."""
