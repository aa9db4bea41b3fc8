"""Open, inspect, save, verify and restore individual etcd snapshot files and data directories.

This package uses `formats` for binary encodings and `store` to apply WAL entries. It does not depend on the CLI.
"""
