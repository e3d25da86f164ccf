"""Free disk space through a container engine. `reclaimer` runs the steps."""
