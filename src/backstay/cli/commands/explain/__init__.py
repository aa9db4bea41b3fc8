"""The `backstay explain` command, which describes error codes, finding codes and etcd messages."""

__all__: list[str] = []
