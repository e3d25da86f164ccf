"""Read and signal cgroups, and treat the children of one cgroup as workloads."""
