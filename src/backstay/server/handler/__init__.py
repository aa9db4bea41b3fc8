"""etcd's gRPC services, implemented on top of the storage engine with one module per service.

The entry point is `handler.StoreHandler`, which dispatches each call to its service. A service decodes the request,
calls the engine and encodes the response. Services must not block, so long-running work is done on other threads, which
return their results through `Transport.post`.
"""

from backstay.server.handler.handler import StoreHandler
from backstay.server.handler.host_interface import ServedMember, Sizes

__all__ = ["ServedMember", "Sizes", "StoreHandler"]
