"""The synchronous client: one object per service behind one connection.

It is thread-safe, but only one thread may use a given watch or snapshot stream; another thread may cancel it.
"""

from google.protobuf.message import Message

from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.messages.methods import Method
from backstay.etcd.services.auth import Auth
from backstay.etcd.services.cluster import Cluster
from backstay.etcd.services.kv import KV
from backstay.etcd.services.lease import Lease
from backstay.etcd.services.maintenance import Maintenance
from backstay.etcd.transport.calls import Caller
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.text.values import Revision
lazy from backstay.etcd.change_stream import ChangeStream  # synchronous only
lazy from backstay.etcd.messages.watch import WatchRequest
lazy from backstay.etcd.services.watch import Watcher


class Client(Closing):
    """A client of one cluster. It connects on the first call. Close it, or use it in a `with` block."""

    def __init__(self, options: ConnectionOptions, *, clock: Clock | None = None) -> None:
        self.options = options
        self._caller = Caller(options, clock=clock)
        self.kv = KV(self._caller)
        self.lease = Lease(self._caller)
        self.maintenance = Maintenance(self._caller)
        self.cluster = Cluster(self._caller)
        self.auth = Auth(self._caller)

    def watch(
        self,
        key: bytes,
        *,
        range_end: bytes = b"",
        start_revision: Revision | int = 0,
        previous: bool = False,
        progress_notify: bool = False,
        fragment: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
        sealed: bool = False,
        follows_progress: bool = False,
    ) -> Watcher:
        """Watch a key or a range; see `WatchRequest` for the arguments and `Watcher` for the errors."""
        request = WatchRequest(
            key, range_end, Revision(start_revision), previous, progress_notify, fragment, no_put, no_delete, sealed,
            follows_progress,
        )  # fmt: skip
        return Watcher(self._caller, request)

    def changes(self, start: int) -> ChangeStream:  # synchronous only
        """Every change from revision `start` on, also after a long backlog. Unlike a watch, it ends with its connection."""
        return ChangeStream(self._caller, start)

    def exchange[Request: Message, Response](
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Response:
        """One call with etcd's own messages, for callers that print or forward them. Raises the same errors as the services."""
        return self._caller.unary(method, request, endpoint=endpoint, timeout_seconds=timeout_seconds)

    def log_in(self) -> None:
        """Log in now, and not only at the first call. Raises `AuthenticationFailed`."""
        self._caller.log_in()

    def close(self) -> None:
        """Close all connections; running streams end."""
        self._caller.close()
