"""The store's engine: requests in, answers and log entries out. No files, no sockets, no threads.

Begin with `engine.Engine`. Call it from one thread, journal the returned entries in order, and send no answer before they are
durable.
"""

from backstay.store.engine.engine import Engine
from backstay.store.engine.options import EngineOptions, RequestResult

__all__ = ["Engine", "EngineOptions", "RequestResult"]
