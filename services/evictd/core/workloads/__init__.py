"""What a workload is: its names, its resources and its own settings.

`pods` has the kubelet's accessors, and `identity` groups instances into services. What evictd
concludes from all this is in `workload_rules`.
"""
