"""The embedded server's request engine, which turns requests into responses and WAL entries. It does not use files,
sockets or threads.

The entry point is `engine.Engine`. Call it from a single thread, append the returned entries to the WAL in order, and
do not send a response until its entries are durable.
"""

from backstay.store.engine.engine import Engine
from backstay.store.engine.options import EngineOptions, RequestResult

__all__ = ["Engine", "EngineOptions", "RequestResult"]
