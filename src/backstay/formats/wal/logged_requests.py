"""Decodes the requests in WAL entries."""

from collections.abc import Iterable, Iterator

from backstay.errors import FormatError
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import Message, decode_request


def logged_requests(entries: Iterable[LogEntry]) -> Iterator[Message]:
    """Yield the requests in `entries`, skipping configuration changes, empty entries and unknown request types. Entries
    that cannot be decoded are also skipped, because replaying them reports the error.
    """
    for entry in entries:
        if entry.kind is not EntryType.NORMAL or not entry.data:
            continue
        try:
            body = decode_request(entry.data).body
        except FormatError:
            continue
        if body is not None:
            yield body
