"""`backstay deploy`: generate Kubernetes manifests and systemd units that start `backstay run`."""
