"""What a workload is: its identity, its resources, its settings and the state of its restore."""
