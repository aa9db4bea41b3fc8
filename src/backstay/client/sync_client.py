"""A high-level etcd client that accepts strings or bytes for keys and values.

The client is thread-safe and can still be used in a child process after a fork. It raises the errors in
`backstay.errors`, and `TypeError` for invalid arguments.
"""

from collections.abc import Generator
from typing import Any, overload

from backstay.client.changes import Changes
from backstay.client.keys import Keys
from backstay.client.locks import Leadership, Lock
from backstay.client.transactions import bounds
from backstay.client.values import Text, Value, as_bytes, lease_seconds
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.recipes.lock_and_election import Leaders
from backstay.etcd.recipes.session import Session
from backstay.runtime.closeable import Closing


class Etcd(Keys, Closing):
    """A client for etcd or `backstay serve`. The `raw` attribute exposes the full etcd API."""

    def __init__(self, options: ConnectionOptions) -> None:
        self.raw = Client(options)

    @overload
    def watch[AnyStr: (bytes, str)](
        self, name: AnyStr, *, since: int = 0, timeout: float | None = None
    ) -> Changes[AnyStr]: ...
    @overload
    def watch[AnyStr: (bytes, str)](
        self, *, prefix: AnyStr, since: int = 0, timeout: float | None = None
    ) -> Changes[AnyStr]: ...
    def watch(
        self, name: Text | None = None, *, prefix: Text | None = None, since: int = 0, timeout: float | None = None
    ) -> Any:
        """Watch a key or prefix for changes, starting now or at revision `since`. `timeout` is the maximum wait for
        each change, in seconds.

        A synchronous watch is already running when this method returns. An asynchronous watch starts when it is entered
        or first iterated.
        """
        is_text = isinstance(name if prefix is None else prefix, str)
        changes = Changes[Any](self.raw, bounds(name, prefix), since=since, timeout=timeout, is_text=is_text)
        changes.begin()  # synchronous only
        return changes

    def lease(self, seconds: int | None = None, *, ttl: int | None = None) -> Session:
        """Return a lease for use in a `with` block. Its keys are deleted when the block ends, or within `ttl` seconds
        if the process dies.
        """
        return Session(self.raw, ttl_seconds=lease_seconds(seconds, ttl))

    def lock(
        self, name: Text, *, seconds: int | None = None, ttl: int | None = None, wait: float | None = None
    ) -> Lock:
        """Return the distributed lock `name`, for use in a `with` block or with `acquire`.

        The lock excludes all other clients, including `etcdctl lock`. If this process crashes, etcd releases the lock
        within `ttl` seconds. Entering the block raises `WaitTimeout` after `wait` seconds, or `SessionEnded` if this
        client's lease expires while waiting.
        """
        return Lock(self.raw, as_bytes(name, "key"), ttl=lease_seconds(seconds, ttl), wait=wait)

    def campaign(  # used by: programs
        self,
        election: Text,
        value: Text,
        *,
        seconds: int | None = None,
        ttl: int | None = None,
        wait: float | None = None,
    ) -> Leadership:
        """Return a context manager that campaigns in `election` and holds the leadership for the duration of the block,
        like `etcdctl elect`.

        `value` is published to other clients. The remaining arguments are the same as for `lock`.
        """
        name, encoded = as_bytes(election, "key"), as_bytes(value, "value")
        return Leadership(self.raw, name, encoded, ttl=lease_seconds(seconds, ttl), wait=wait)

    def leader(self, election: Text) -> Value | None:
        """Return the value published by the leader of `election`, or None if there are no candidates."""
        _, item = next(Leaders(self.raw, as_bytes(election, "key")))
        return None if item is None else Value.of(item)

    def observe(self, election: Text) -> Generator[Value | None]:  # used by: programs
        """Yield the current leader's value, and then the new value each time it changes. The value is None while there
        is no leader.
        """
        leaders = Leaders(self.raw, as_bytes(election, "key"))
        try:
            for _, item in leaders:
                yield None if item is None else Value.of(item)
        finally:
            leaders.cancel()

    def close(self) -> None:
        """Close the client's connections."""
        self.raw.close()
