"""Shared code for the obstore-based drivers: requests, multipart uploads, listings and error handling.

A blob of up to `SINGLE_REQUEST_BYTES` is uploaded in a single PUT request, which is atomic. The request can be
conditional: `mode="create"` adds `If-None-Match: *` or `x-goog-if-generation-match: 0`. Multipart uploads cannot be
conditional, so `put` rejects a larger blob if `create_only` is true. Otherwise, it streams the blob in parts, sending
`PARTS_AT_ONCE` parts at a time. An interrupted upload does not create or change the object. See `s3`, `azure` and `gcs`
for what happens to the uploaded parts.

Drivers pass every option explicitly, because obstore would otherwise read it from the environment. This module retries
the requests of a multipart upload, and `RetryingStore` retries most other requests.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import chain
from typing import TYPE_CHECKING, Any

import obstore
from obstore.exceptions import BaseError

from backstay import errors
from backstay.blobs.deadline import RequestTimeoutError, each_within, within
from backstay.blobs.error_responses import Asked, ServiceCodes, code_of, refusal
from backstay.blobs.interface import (
    CHUNK_BYTES,
    Answer,
    Blob,
    BlobStore,
    Bytes,
    Chunks,
    Content,
    Features,
    check_name,
    check_range,
    exists,
    is_name,
    pieces,
    sorted_by_name,
    unlockable,
)
from backstay.https.proxies import direct_hosts, named_proxy

if TYPE_CHECKING:  # Some of these types are defined only in obstore's type stubs.
    from obstore import ObjectMeta
    from obstore.store import AzureStore, ClientConfig, GCSStore, RetryConfig, S3Store

type Bucket = AzureStore | GCSStore | S3Store

SINGLE_REQUEST_BYTES = 64 << 20
PART_BYTES = 16 << 20  # S3 and GCS allow 10,000 parts, which limits an object to 156 GiB. Azure allows 50,000 parts.
PARTS_AT_ONCE = 2
PART_ATTEMPTS = 4
READS_AT_ONCE = 16
"""The number of concurrent reads, chosen to saturate a link with 30 ms latency without overloading the server."""
_CONNECT = timedelta(seconds=10)
# The HTTP read timeout. It also limits the time to send one request body, so it is long enough to upload 64 MiB at 0.6
# Mbit/s.
_SILENCE = timedelta(minutes=15)
_WHOLE = timedelta(hours=12)
RESPONSE_SECONDS = 20.0
"""The response timeout for get, stat and delete. Including retries, such a request to a hung server fails within two minutes."""
_PAGE_SECONDS = 120.0
_SLOWEST_BYTES_PER_SECOND = 4096
"""The throughput of each of the `READS_AT_ONCE` concurrent transfers on the slowest supported link."""
_FAILURES = (BaseError, FileNotFoundError, RequestTimeoutError)


class ObjectBlobStore:
    """The base class for blob stores backed by a prefix in a bucket. Each driver supplies the bucket and its service's
    terminology and error codes.

    `retrying_bucket` opens the same bucket with a client that retries requests. Creating a client is slow because it
    loads all system CA certificates, so this is done only for multipart uploads.

    `synced` states whether a write is durable when the request returns (`Features.synced_on_return`). Only the
    service's operator can guarantee this.
    """

    def __init__(
        self,
        service: ServiceCodes,
        bucket: Bucket,
        retrying_bucket: Callable[[], Bucket],
        *,
        name: str,
        prefix: str,
        location: str,
        synced: Answer,
        has_authority: bool = False,
    ) -> None:
        self._has_authority = has_authority
        self._service = service
        self._name = name
        self._location = location
        self._synced = synced
        self._above = f"{prefix}/" if prefix else ""
        self._bucket = bucket
        self._retrying_bucket = retrying_bucket
        self.has_foreign_names = False
        self._has_conditions = True  # Assume that conditional requests work until the server reports otherwise.

    @property
    def location(self) -> str:
        return self._location

    def features(self) -> Features:
        return Features(
            create_refuses_existing=Answer.UNKNOWN if self._has_conditions else Answer.NO,
            create_limit_bytes=SINGLE_REQUEST_BYTES,
            synced_on_return=self._synced,
            reads_at_once=READS_AT_ONCE,
        )

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        path = self._path(name)
        beginning, rest = _beginning(content)
        if rest is None:
            self._put_at_once(name, path, beginning, create_only=create_only)
            return len(beginning)
        if create_only:
            why = f"this storage backend supports overwrite protection only for uploads of up to {SINGLE_REQUEST_BYTES} bytes"
            raise errors.BlobTooLarge(f"cannot create `{name}`", where=self.location, why=why)
        return self._put_large(name, content, chain((beginning,), rest))

    def _put_large(self, name: str, content: Content, stream: Iterator[Bytes]) -> int:
        """Upload `stream` as a multipart upload. `content` is the source of the stream, and is passed so that a
        subclass can read it again and retry with different settings.
        """
        return self._put_in_parts(name, self._path(name), stream)

    def _put_at_once(self, name: str, path: str, content: Bytes, *, create_only: bool) -> None:
        """Upload a blob in a single request.

        If the server does not support conditional requests, `create_only` falls back to a non-atomic existence check.
        """
        if create_only and not self._has_conditions and self._is_there(name):
            raise exists(self, name)
        conditional = create_only and self._has_conditions
        try:
            within(
                _transfer_seconds(len(content)),
                lambda: obstore.put(
                    self._bucket, path, content, mode="create" if conditional else "overwrite", use_multipart=False
                ),
            )
        except _FAILURES as problem:
            error = self._error(problem, name, verb="write")
            if not conditional or not isinstance(error, errors.StorageUnsupported):
                raise error from problem
            self._has_conditions = False
            self._put_at_once(name, path, content, create_only=True)

    def _is_there(self, name: str) -> bool:
        try:
            self.stat(name)
        except errors.BlobNotFound:
            return False
        return True

    def _put_in_parts(self, name: str, path: str, stream: Iterator[Bytes]) -> int:
        size = 0

        def counted() -> Iterator[bytes]:
            nonlocal size
            for piece in stream:
                view = memoryview(piece)
                for start in range(0, len(view), CHUNK_BYTES):
                    part = bytes(view[start : start + CHUNK_BYTES])
                    size += len(part)
                    yield part

        try:
            within(
                None,  # The HTTP client applies a timeout to each part.
                lambda: obstore.put(
                    self._retrying_bucket(),
                    path,
                    counted(),
                    use_multipart=True,
                    chunk_size=PART_BYTES,
                    max_concurrency=PARTS_AT_ONCE,
                ),
            )
        except _FAILURES as problem:
            if isinstance(problem, FileNotFoundError) and problem.errno is not None:
                raise  # The local file that was being uploaded is missing, so this is not a storage error.
            raise self._error(problem, name, verb="write") from problem
        if (found := self.stat(name).size) != size:
            why = f"{size} bytes were sent, but the stored object is {found} bytes"
            raise errors.StorageBrokenOff(f"cannot write `{name}`", where=self.location, why=why)
        return size

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        return self.get_version(name, "", offset=offset, length=length)

    def get_version(self, name: str, version: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        """Stream a specific version of a blob, like `get`. An empty `version` selects the current version."""
        check_range(offset, length)
        path = self._path(name)
        if length == 0:
            self.stat(name)
            return
        options: Any = {"version": version} if version else {}
        if offset or length is not None:
            options["range"] = {"offset": offset} if length is None else (offset, offset + length)
        try:
            answer = within(RESPONSE_SECONDS, lambda: obstore.get(self._bucket, path, options=options or None))
            first, behind = answer.range
            missing = behind - first
            seconds = _transfer_seconds(min(missing, CHUNK_BYTES))
            for chunk in each_within(seconds, answer.stream(min_chunk_size=CHUNK_BYTES)):
                missing -= len(chunk)
                yield chunk
        except _FAILURES as problem:
            if code_of(str(problem)) == "InvalidRange" or "Wanted range starting at" in str(problem):
                return  # `offset` is at or past the end of the object, so there is nothing to read.
            raise self._error(problem, name) from problem
        if missing:
            why = f"the response was truncated by {missing} bytes"
            raise errors.StorageBrokenOff(f"cannot read `{name}`", where=self.location, why=why)

    def stat(self, name: str) -> Blob:
        path = self._path(name)
        try:
            found = within(RESPONSE_SECONDS, lambda: obstore.head(self._bucket, path))
        except _FAILURES as problem:
            raise self._error(problem, name) from problem
        return self._blob(name, found)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        return self.list_after(prefix, "")

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        # The request lists a whole directory, so names that do not start with `prefix` are filtered out below.
        folder = self._above + prefix[: prefix.rfind("/") + 1]
        blobs: list[Blob] = []
        for path, size, modified in self._objects(folder.rstrip("/"), self._above + after if after else ""):
            name = path.removeprefix(self._above)
            if (
                not path.startswith(self._above)
                or not name.startswith(prefix)
                or name <= after
                or not is_name(name, is_foreign=self.has_foreign_names)
            ):
                continue
            # Skip directory placeholders created by web consoles. They are empty objects, and obstore strips the
            # trailing slash from their names.
            if size or self._is_there(name):
                blobs.append(Blob(name, size, modified))
        return sorted_by_name(blobs)

    def folders(self, above: str = "") -> Sequence[str]:
        """Return the paths of the immediate subdirectories of `above`, including the `above` prefix."""
        folder = (self._above + above).rstrip("/") or None
        try:
            found = within(_PAGE_SECONDS, lambda: obstore.list_with_delimiter(self._bucket, folder))
        except _FAILURES as problem:
            raise self._error(problem, "") from problem
        return sorted(path.removeprefix(self._above) for path in found["common_prefixes"])

    def _objects(self, folder: str, after: str) -> Iterator[tuple[str, int, datetime]]:
        """Yield (path, size, modification time) for the objects under a directory in the bucket. Paths up to and
        including `after` may be omitted.
        """
        try:
            for page in each_within(_PAGE_SECONDS, obstore.list(self._bucket, folder or None, offset=after or None)):
                for found in page:
                    yield found["path"], found["size"], found["last_modified"]
        except _FAILURES as problem:
            raise self._error(problem, "") from problem

    def delete(self, name: str) -> None:
        path = self._path(name)
        try:
            within(RESPONSE_SECONDS, lambda: obstore.delete(self._bucket, path))
        except _FAILURES as problem:
            error = self._error(problem, name, verb="delete")
            if not isinstance(error, errors.BlobNotFound):
                raise error from problem

    def lock(self, name: str, until: datetime) -> None:
        raise unlockable(self)

    def locked_until(self, name: str) -> datetime | None:
        raise unlockable(self)

    def older_versions(self) -> Sequence[BlobStore] | None:
        """Return None, because obstore cannot list object versions or soft-deleted objects."""
        return None

    def close(self) -> None:
        """Do nothing, because obstore closes its own connections."""

    def _path(self, name: str) -> str:
        return self._above + check_name(name, is_foreign=self.has_foreign_names)

    @staticmethod
    def _blob(name: str, found: ObjectMeta) -> Blob:
        return Blob(name, found["size"], found["last_modified"])

    def _error(self, problem: Exception, name: str, *, verb: str = "read") -> errors.BackstayError:
        what = f"cannot {verb} `{name}`" if name else f"cannot list the {self._service.container}"
        if isinstance(problem, RequestTimeoutError):
            return errors.StorageUnreachable(what, where=self.location, why=str(problem))
        asked = Asked(what, self.location, self._name, name, writing=verb == "write", has_authority=self._has_authority)
        return refusal(problem, self._service, asked)


def _transfer_seconds(size: int) -> float:
    """Return the timeout in seconds for transferring `size` bytes."""
    return min(RESPONSE_SECONDS + size / _SLOWEST_BYTES_PER_SECOND, _SILENCE.total_seconds())


def client_options(
    endpoint: str, proxies: Mapping[str, str], *, allow_http: bool, authority: bytes = b"", relay: str = ""
) -> ClientConfig:
    """Build the HTTP client options shared by all obstore drivers.

    `authority` is a private CA certificate in PEM format. `relay` is the address of a local proxy that handles TLS, in
    which case the client uses plain HTTP. `proxies` contains the proxy environment variables, which are passed
    explicitly because obstore sees only the process environment and would miss saved settings.
    """
    options: Any = {
        "allow_http": allow_http,
        "connect_timeout": _CONNECT,
        "read_timeout": _SILENCE,
        "timeout": _WHOLE,
        "user_agent": "backstay",
    }
    if authority:
        options["root_certificate"] = authority
    if relay:
        options |= {"proxy_url": relay, "allow_http": True}
    elif proxy := named_proxy(endpoint, proxies):
        options |= {"proxy_url": proxy, "proxy_excludes": direct_hosts(proxies)}
    chosen: ClientConfig = options
    return chosen


def retry_config(attempts: int) -> RetryConfig:
    """Return the configuration for obstore's built-in retries."""
    return {"max_retries": attempts, "retry_timeout": timedelta(minutes=4)}


def _beginning(content: Content) -> tuple[Bytes, Iterator[Bytes] | None]:
    """Buffer `content` up to the size limit for a single request.

    If it fits, return the whole content and None. Otherwise, return the buffered data and an iterator over the rest.
    """
    stream = pieces(content)
    if isinstance(content, bytes | bytearray | memoryview):
        return (content, None) if len(content) <= SINGLE_REQUEST_BYTES else (b"", stream)
    collected = bytearray()
    for piece in stream:
        if len(collected) + len(piece) > SINGLE_REQUEST_BYTES:
            return collected, chain((piece,), stream)
        collected += piece
    return collected, None
