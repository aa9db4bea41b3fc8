"""A blob store wrapper that writes each request to the diagnostic log, and logs the request count and total time when
it is closed.
"""

import contextlib
import logging
import threading
from collections.abc import Iterator, Sequence
from datetime import datetime

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore, Chunks, Content, StagedBlob, StagingStore, list_after
from backstay.blobs.wrappers.base import ForwardingStore
from backstay.text.plural import counted
lazy from backstay.telemetry.log import Stopwatch, log_request

_log = logging.getLogger(__name__)

_ORDINARY_ANSWERS = (errors.BlobNotFound, errors.BlobExists, GeneratorExit)


def with_request_log(store: BlobStore) -> BlobStore:
    """Wrap `store` so that its requests are logged, or return it unchanged if logging is disabled."""
    if not _log.isEnabledFor(logging.INFO):
        return store
    return _LoggedStagingStore(store) if isinstance(store, StagingStore) else _LoggedStore(store)


class _LoggedStore(ForwardingStore):
    def __init__(self, inner: BlobStore) -> None:
        super().__init__(inner)
        self._totals_lock = threading.RLock()
        self._requests = 0
        self._seconds = 0.0

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        with self._request("put", name):
            return self._inner.put(name, content, create_only=create_only)

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        with (
            self._request("get", name) as stopwatch,
            contextlib.closing(self._inner.get(name, offset=offset, length=length)) as chunks,
        ):
            for chunk in chunks:
                with stopwatch.pause():  # Do not count time spent in the consumer as storage latency.
                    yield chunk

    def stat(self, name: str) -> Blob:
        with self._request("stat", name):
            return self._inner.stat(name)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        with self._request("list", f"{prefix}*"):
            return self._inner.list(prefix)

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        with self._request("list after", after):
            return list_after(self._inner, prefix, after)

    def delete(self, name: str) -> None:
        with self._request("delete", name):
            self._inner.delete(name)

    def lock(self, name: str, until: datetime) -> None:
        with self._request("lock", name):
            self._inner.lock(name, until)

    def locked_until(self, name: str) -> datetime | None:
        with self._request("get lock status of", name):
            return self._inner.locked_until(name)

    def close(self) -> None:
        if self._requests:
            _log.info(
                "storage backend %s took %.3f s for %s",
                self.location,
                self._seconds,
                counted(self._requests, "request"),
            )
        self._inner.close()

    @contextlib.contextmanager
    def _request(self, verb: str, name: str) -> Iterator[Stopwatch]:
        with log_request(_log, f"{verb} {name} in {self.location}", routine=_ORDINARY_ANSWERS) as stopwatch:
            try:
                yield stopwatch
            finally:
                with self._totals_lock:
                    self._requests += 1
                    self._seconds += stopwatch.seconds


class _LoggedStagingStore(_LoggedStore):
    def stage(self) -> StagedBlob:
        assert isinstance(self._inner, StagingStore)
        with self._request("begin", "a new object"):
            return self._inner.stage()
