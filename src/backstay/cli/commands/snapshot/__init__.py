"""The `backstay snapshot` commands, which save, verify and restore etcd snapshots."""

__all__: list[str] = []
