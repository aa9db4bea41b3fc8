"""etcd's KV service: range reads, puts, deletes, transactions and compaction.

Available as `client.kv`. Reads are linearizable unless `serializable` is set.
"""

from collections.abc import Iterator
from typing import Unpack

from backstay.etcd import grpc_errors
from backstay.etcd.grpc_errors import CallFailed
from backstay.etcd.messages import methods, results
from backstay.etcd.messages.pagination import DEFAULT_PAGE_KEYS, PageReader
from backstay.etcd.messages.requests import (
    PutOptions,
    RangeOptions,
    delete_request,
    put_request,
    range_request,
)
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import Revision
lazy from backstay.etcd.messages.transactions import Compare, Operation, txn_request


class KV:
    """A client for etcd's KV service. See `etcd/grpc_errors.py` for the errors that are raised when etcd rejects a request."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def range(
        self, key: bytes, *, timeout_seconds: float | None = None, **options: Unpack[RangeOptions]
    ) -> results.RangeResult:
        """Read the keys from `key` up to, but not including, `range_end` at `revision`. Without `range_end`, read only
        `key`.

        Pass `FROM_KEY` as `range_end` to read all keys from `key` onwards, or use `prefix_end` to read a prefix. Raises
        `RevisionCompacted` or `RevisionFuture` if the revision is unavailable.
        """
        request = range_request(key, options)
        return results.range_of(self._caller.unary(methods.RANGE, request, timeout_seconds=timeout_seconds))

    def stream_range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Perform a range read with etcd 3.7's streaming API and return the merged response, which may exceed the size
        limit of a single gRPC message.

        Raises `RequestRefused` on older versions.
        """
        return self._stream_range(request, may_renew_token=True)

    def _stream_range(self, request: rpc.RangeRequest, *, may_renew_token: bool) -> rpc.RangeResponse:
        method, whole = methods.RANGE_STREAM, rpc.RangeResponse()
        stream = self._caller.stream(method, request, timeout_seconds=self._caller.options.seconds(method.deadline))
        try:
            for piece in stream:
                whole.MergeFrom(piece.range_response)
        except CallFailed as problem:
            if may_renew_token and problem.wants_new_token and self._caller.forget_token(stream.token):
                return self._stream_range(request, may_renew_token=False)
            raise grpc_errors.translate(problem, stream.link.endpoint, doing=method.name) from problem
        finally:
            stream.cancel()
        return whole

    def get(self, key: bytes, *, revision: Revision | int = 0, serializable: bool = False) -> results.KeyValue | None:
        """Read a single key, or return `None` if it does not exist at `revision`."""
        items = self.range(key, revision=revision, serializable=serializable).items
        return items[0] if items else None

    def range_pages(
        self,
        prefix: bytes,
        *,
        range_end: bytes = b"",
        revision: Revision | int = 0,
        page_keys: int = DEFAULT_PAGE_KEYS,
        keys_only: bool = False,
        serializable: bool = False,
    ) -> Iterator[results.RangeResult]:
        """Yield all keys with `prefix` in sorted pages of at most `page_keys` keys. All pages are read at `revision`,
        or at the latest revision if it is 0.

        With `range_end`, read the keys from `prefix` up to, but not including, `range_end`. At least one page is
        yielded, so the caller gets the revision even if the range is empty. Raises `RevisionCompacted` if the revision
        is compacted during the read, in which case the caller should restart at the latest revision.
        """
        options: RangeOptions = {"keys_only": keys_only, "serializable": serializable}
        reader = PageReader(prefix, revision, options, page_keys=page_keys, range_end=range_end)
        while not reader.is_over:
            page = reader.accept(results.range_of(self._caller.unary(methods.RANGE, reader.request())))
            if page is not None:
                yield page

    def put(self, key: bytes, value: bytes, **options: Unpack[PutOptions]) -> results.PutResult:
        """Write a key."""
        return results.put_of(self._caller.unary(methods.PUT, put_request(key, value, options)))

    def delete_range(self, key: bytes, *, range_end: bytes = b"", previous: bool = False) -> results.DeleteResult:
        """Delete a key or a range. It is not an error if the key does not exist."""
        request = delete_request(key, range_end, previous=previous)
        return results.delete_of(self._caller.unary(methods.DELETE_RANGE, request))

    def txn(
        self,
        compare: tuple[Compare, ...],
        success: tuple[Operation, ...],
        failure: tuple[Operation, ...] = (),
    ) -> results.TxnResult:
        """Run `success` if all conditions in `compare` are true, else `failure`. All changes get the same revision."""
        return results.txn_of(self._caller.unary(methods.TXN, txn_request(compare, success, failure)))

    def compact(self, revision: Revision | int, *, physical: bool = False) -> results.Header:
        """Compact the history before `revision`. With `physical`, wait until the history has been removed from the database."""
        request = rpc.CompactionRequest(revision=revision, physical=physical)
        return results.header_of(self._caller.unary(methods.COMPACT, request).header)
