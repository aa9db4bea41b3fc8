"""A simple client of etcd, with text or bytes for keys and values.

Thread-safe, and a forked child may go on using it. Raises the errors of `backstay.errors`, and `TypeError` for a wrong argument.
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
    """A client of one etcd, or of `backstay serve`. `raw` has every option of every call."""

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
        """Every change from now on, or from revision `since` on. `timeout` limits the wait for each change, in seconds.

        The synchronous watch has started when this call returns; the asynchronous one starts with its block or its iteration.
        """
        is_text = isinstance(name if prefix is None else prefix, str)
        changes = Changes[Any](self.raw, bounds(name, prefix), since=since, timeout=timeout, is_text=is_text)
        changes.begin()  # synchronous only
        return changes

    def lease(self, seconds: int | None = None, *, ttl: int | None = None) -> Session:
        """A lease for a `with` block. Its keys are deleted after the block, or within `ttl` seconds if the process dies."""
        return Session(self.raw, ttl_seconds=lease_seconds(seconds, ttl))

    def lock(
        self, name: Text, *, seconds: int | None = None, ttl: int | None = None, wait: float | None = None
    ) -> Lock:
        """The lock `name`, to hold in a `with` block, or to `acquire`.

        No other client can hold the lock at the same time, not even with `etcdctl lock`. If this program crashes, etcd releases
        the lock within `ttl` seconds. The block waits for at most `wait` seconds, then raises `WaitTimeout`. It raises
        `SessionEnded` if the lease of this client ends during the wait.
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
        """Lead `election` in the block, as with `etcdctl elect`. Others see `value`. The rest is as for `lock`."""
        name, encoded = as_bytes(election, "key"), as_bytes(value, "value")
        return Leadership(self.raw, name, encoded, ttl=lease_seconds(seconds, ttl), wait=wait)

    def leader(self, election: Text) -> Value | None:
        """The value of the leader of `election`; None if it has no candidate."""
        _, item = next(Leaders(self.raw, as_bytes(election, "key")))
        return None if item is None else Value.of(item)

    def observe(self, election: Text) -> Generator[Value | None]:  # used by: programs
        """`leader` now, and again whenever it changes."""
        leaders = Leaders(self.raw, as_bytes(election, "key"))
        try:
            for _, item in leaders:
                yield None if item is None else Value.of(item)
        finally:
            leaders.cancel()

    def close(self) -> None:
        """Close the connections."""
        self.raw.close()
