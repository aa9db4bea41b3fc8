"""`backstay explain`: the meaning of an error, a finding, or a message of etcd."""

__all__: list[str] = []
