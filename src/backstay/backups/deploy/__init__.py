"""Manifests and units that start `backstay run`: `kubernetes` and `systemd` create them from a `Deployment`.

Nothing is applied, installed or started here.
"""
