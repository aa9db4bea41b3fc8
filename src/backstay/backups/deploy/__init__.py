"""Generate Kubernetes manifests and systemd units that start `backstay run`.

The `kubernetes` and `systemd` modules build them from a `Deployment`, without applying, installing or starting them.
"""
