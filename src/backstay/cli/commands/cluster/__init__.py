"""`backstay cluster`: run a real etcd cluster on this machine."""

__all__: list[str] = []
