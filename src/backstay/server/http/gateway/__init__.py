"""An implementation of etcd's gRPC-to-JSON gateway."""

from backstay.server.http.gateway.gateway import Gateway

__all__ = ["Gateway"]
