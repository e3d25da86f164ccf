"""The actions by which Docker filters its events, so that health checks cost evictd little.

Each check causes three events, and the engine has no filter that excludes an action. Podman names
its events differently, and is not asked to filter them.
"""

CONTAINER_CHANGES = (
    *("create", "start", "restart", "kill", "die", "stop", "destroy", "oom"),
    *("pause", "unpause", "rename", "update", "health_status", "connect", "disconnect"),
)
"""The container and network events after which an inspection can give another result."""
