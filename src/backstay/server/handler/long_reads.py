"""Answers large ranges, and transactions that consist of ranges, in slices. Other calls are handled between the slices.

First the engine executes the request with `count_only`. That checks the request, selects the branch of a transaction, and fixes the
revision. If a compaction removes this revision before the last slice, the request starts again. If it names a revision, it then
gets the engine's error.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass, replace

from backstay.errors import FormatError
from backstay.formats.protowire import bytes_field, optional_int, varint
from backstay.formats.requests import Operation, Range, Txn
from backstay.server.calls.contract import CallId
from backstay.server.handler.context import HandlerContext, status_of
from backstay.store.apply.permissions import Login
from backstay.store.engine.validation import is_read_only
from backstay.store.key_ranges import key_range
from backstay.store.range_request import stops_at_limit
from backstay.store.range_slices import read_in_slices
from backstay.store.request_errors import Refused
from backstay.store.responses import RangeAnswer, TxnAnswer
from backstay.text.values import Revision

MANY_KEYS = 1_000
"""A request that reads more keys than this is answered in slices."""
MAX_RESTARTS = 3
"""After so many compactions, a request is finished without a pause. Otherwise it might never end."""

_Slices = Generator[None, None, list[bytes]]
"""Yields after each slice, and returns the parts of a response."""


@dataclass(slots=True)
class _Read:
    """A request that is being answered. `oldest` is the lowest revision that it reads."""

    request: Range | Txn
    identity: Login
    oldest: int
    slices: _Slices
    restarts: int


class LongReads:
    """The long reads of one store. They take turns, so other calls wait for one slice, however many reads there are."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self._state = context.engine.state
        self._reads: dict[CallId, _Read] = {}
        self._is_scheduled = False

    def is_long(self, request: Range | Txn) -> bool:
        """Whether `request` only reads, and may read many keys."""
        if isinstance(request, Range):
            return self._most_keys(request) > MANY_KEYS
        if not is_read_only(request):
            return False
        return sum(map(self._most_keys, _ranges(request.success + request.failure))) > MANY_KEYS

    def begin(self, call: CallId, request: Range | Txn, identity: Login) -> None:
        """Start to answer a long request. Raises `Refused`."""
        self._reads[call] = self._plan(request, identity, restarts=0)
        self._schedule()

    def give_up(self, call: CallId) -> None:
        """Stop reading for a call that the client has cancelled."""
        self._reads.pop(call, None)

    def _most_keys(self, request: Range) -> int:
        if not request.range_end or request.count_only:
            return 0
        within, index = key_range(request.key, request.range_end), self._state.index
        keys = index.count_known(*within) if request.revision > 0 else index.count(*within)
        return min(keys, request.limit) if stops_at_limit(request) else keys

    def _plan(self, request: Range | Txn, identity: Login, restarts: int) -> _Read:
        counted = self._context.engine.execute(_count_only(request), identity)
        header = self._context.header_bytes(counted.revision)
        if isinstance(request, Range):
            assert isinstance(counted.answer, RangeAnswer)
            ranges = [request]
            slices = self._range_response(header, request, counted.answer)
        else:
            assert isinstance(counted.answer, TxnAnswer)
            ranges = _ranges(request.success if counted.answer.succeeded else request.failure)
            slices = self._txn_response(header, ranges, counted.answer)
        oldest = min((asked.revision for asked in ranges if asked.revision > 0), default=counted.revision)
        return _Read(request, identity, oldest, slices, restarts)

    def _range_response(self, header: bytes, request: Range, counted: RangeAnswer) -> _Slices:
        at = Revision(request.revision) if request.revision > 0 else counted.revision
        rows = yield from read_in_slices(self._state, request, at)
        return [bytes_field(1, header), *rows.slices, optional_int(3, rows.more), optional_int(4, counted.total)]

    def _txn_response(self, header: bytes, ranges: list[Range], counted: TxnAnswer) -> _Slices:
        parts = [bytes_field(1, header), optional_int(2, counted.succeeded)]
        for request, answer in zip(ranges, counted.answers, strict=True):
            assert isinstance(answer, RangeAnswer)
            response = yield from self._range_response(optional_int(3, answer.revision), request, answer)
            parts += _message_field(3, _message_field(1, response))
        return parts

    def _schedule(self) -> None:
        if self._reads and not self._is_scheduled:
            self._is_scheduled = True
            self._context.post(self._take_turn)

    def _take_turn(self) -> None:
        self._is_scheduled = False
        if not self._reads:
            return
        call = next(iter(self._reads))
        read = self._reads.pop(call)
        try:
            if read.oldest < self._state.compact_revision:
                read = self._plan(read.request, read.identity, read.restarts + 1)
            next(read.slices)
            while read.restarts >= MAX_RESTARTS:
                next(read.slices)
        except StopIteration as finished:
            self._context.transport.answer_in_parts(call, finished.value)
        except (Refused, FormatError) as problem:
            self._context.transport.answer(call, status_of(problem))
        else:
            self._reads[call] = read  # at the end of the queue
        self._schedule()


def _ranges(operations: tuple[Operation, ...]) -> list[Range]:
    return [operation.range for operation in operations if operation.range is not None]


def _count_only(request: Range | Txn) -> Range | Txn:
    def counts(branch: tuple[Operation, ...]) -> tuple[Operation, ...]:
        return tuple(Operation(range=replace(asked, count_only=True)) for asked in _ranges(branch))

    if isinstance(request, Range):
        return replace(request, count_only=True)
    return replace(request, success=counts(request.success), failure=counts(request.failure))


def _message_field(number: int, parts: list[bytes]) -> list[bytes]:
    """Like `bytes_field`, without a copy of the content."""
    return [varint(number << 3 | 2), varint(sum(map(len, parts))), *parts]
