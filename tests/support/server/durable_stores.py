"""Helpers that write to a `DurableStore` through its journal, as the engine does, and read the data back."""

from collections.abc import Callable
from dataclasses import replace

from backstay.errors import BackstayError
from backstay.formats import requests
from backstay.formats.requests import Message, Request, encode_request
from backstay.store.apply import apply_request
from backstay.store.durable import DurableStore, StoreOptions
from backstay.store.key_ranges import key_range

SMALL = StoreOptions(segment_size=4096)
"""Store options with WAL segments small enough to fill up after a few dozen entries."""


def ignore(failure: BackstayError | None) -> None:
    """Ignore a write's result. Use this as the callback for writes that the caller does not wait for."""


def do(store: DurableStore, body: Message, done: Callable[[BackstayError | None], None] | None = None) -> None:
    """Apply a request and submit it to the journal. If no `done` callback is given, wait until it is durable."""
    request = Request(body, store.journal.last_index + 1)
    applied = apply_request(store.state, request)
    assert applied.refused is None, applied.refused
    request = replace(request, body=applied.sealed or body)
    if done is not None:
        store.submit([encode_request(request)], done)
    else:
        store.submit([encode_request(request)], ignore)
        store.journal.append([])


def put(store: DurableStore, key: str, value: str, lease: int = 0) -> None:
    """Write one key durably."""
    do(store, requests.Put(key=key.encode(), value=value.encode(), lease=lease))


def keys_of(store: DurableStore) -> dict[str, str]:
    """Return all keys and values as strings."""
    found = {}
    for key in store.state.keys(key_range(b"\0", b"\0")):
        item = store.state.read(key)
        assert item is not None
        found[key.decode(errors="replace")] = item.value.decode(errors="replace")
    return found
