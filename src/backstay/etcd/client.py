"""The synchronous etcd client. It has one object per etcd service, and these objects share a connection.

The client is thread-safe, but each watch or snapshot stream must be read by only one thread. Another thread may cancel
it.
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
    """A client for one etcd cluster. It connects on the first call and should be closed or used as a context manager."""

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
        """Stream all changes from revision `start`, handling a long backlog efficiently. Unlike a watch, the stream
        does not resume if its connection is lost.
        """
        return ChangeStream(self._caller, start)

    def exchange[Request: Message, Response](
        self,
        method: Method[Request, Response],
        request: Request,
        *,
        endpoint: Endpoint | None = None,
        timeout_seconds: float | None = None,
    ) -> Response:
        """Make a unary call with raw protobuf messages, for callers that print or forward them. Raises the same errors
        as the service methods.
        """
        return self._caller.unary(method, request, endpoint=endpoint, timeout_seconds=timeout_seconds)

    def log_in(self) -> None:
        """Authenticate now instead of on the first call. Raises `AuthenticationFailed` if etcd rejects the credentials."""
        self._caller.log_in()

    def close(self) -> None:
        """Close all connections and terminate any open streams."""
        self._caller.close()
