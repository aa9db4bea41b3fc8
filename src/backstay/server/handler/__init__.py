"""etcd's gRPC services over one engine, with a file for each service.

Start with `handler.StoreHandler`, which passes each call to its service. A service decodes the request, calls the engine, and
encodes the answer. It must not block: long work runs on other threads, which pass the result back with `Transport.post`.
"""

from backstay.server.handler.handler import StoreHandler
from backstay.server.handler.host_interface import ServedMember, Sizes

__all__ = ["ServedMember", "Sizes", "StoreHandler"]
