"""Compares the answers of a real etcd on a restored directory with the values in the restored file. Drill and recover use this."""

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.etcd import Client, HashKV
from backstay.snapshot.opened import open_file
from backstay.snapshot.restore import RestoreResult
from backstay.sources import Selection
from backstay.sources.live import LiveSource
from backstay.sources.source import NEWEST
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision


@dataclass(frozen=True, slots=True)
class ServerAnswer:
    """One comparison: the value predicted from the file, and the server's answer. `answered` is None if nobody asked the server."""

    what: str
    predicted: str
    answered: str | None

    @property
    def agrees(self) -> bool:
        return self.answered is None or self.answered == self.predicted


def unasked(result: RestoreResult, resources: Mapping[str, int]) -> tuple[ServerAnswer, ...]:
    """The comparisons without answers, for a server that requires a login."""
    return (
        ServerAnswer(_hash_name(result), _hash_text(result.hash, result.compact_revision), None),
        ServerAnswer("keys", str(sum(resources.values())), None),
    )


def ask(client: Client, result: RestoreResult, resources: Mapping[str, int]) -> tuple[ServerAnswer, ...]:
    """Compare HashKV, the number of keys, and the number of keys of every resource."""
    with ThreadPoolExecutor(1, thread_name_prefix="backstay-hash-kv") as pool:
        hashing = pool.submit(_hash_kv, client, result)
        counts = ask_counts(client, result, resources)
        answer = hashing.result()
    return (
        ServerAnswer(
            _hash_name(result),
            _hash_text(result.hash, result.compact_revision),
            _hash_text(answer.hash, answer.compact_revision),
        ),
        *counts,
    )


def ask_counts(client: Client, result: RestoreResult, resources: Mapping[str, int]) -> tuple[ServerAnswer, ...]:
    """Like `ask`, without HashKV, for which etcd reads every value."""
    counted = _count_served(client, Revision(result.hash_revision), resources)
    return (
        ServerAnswer("keys", str(sum(resources.values())), str(sum(counted.values()))),
        *_by_resource(resources, counted),
    )


def _count_served(client: Client, revision: Revision, expected: Mapping[str, int]) -> Mapping[str, int]:
    """etcd counts a range in its index, which is far faster than listing it. The keys are listed only to explain a difference."""
    source = LiveSource(client)

    def count(name: str) -> int:
        key = _PREFIX + name.encode()
        below = source.count(Selection(prefix=key + b"/"), revision, sizes=False).keys
        return below or client.kv.range(key, revision=revision, count_only=True).count

    if len(expected) <= _MOST_COUNTED:
        counted = Counter({name: count(name) for name in expected if name != OTHER})
        counted[OTHER] = source.count(Selection(), revision, sizes=False).keys - counted.total()
        if counted == Counter(expected):
            return +counted
    return count_by_resource(entry.key for entry in source.keys(Selection(), revision, sizes=False))


def _by_resource(resources: Mapping[str, int], counted: Mapping[str, int]) -> Iterator[ServerAnswer]:
    for name in sorted({*resources, *counted}):
        yield ServerAnswer(f"keys of {name}", str(resources.get(name, 0)), str(counted.get(name, 0)))


def _hash_name(result: RestoreResult) -> str:
    return f"HashKV at revision {result.hash_revision}"


def _hash_text(value: int, compact_revision: int) -> str:
    return f"{value} (compact revision {compact_revision})"


def _hash_kv(client: Client, result: RestoreResult) -> HashKV:
    """HashKV of the server at the predicted revision.

    Some releases refuse to compute HashKV at the compact revision. Then the result is HashKV at the newest revision.
    """
    with contextlib.suppress(errors.RevisionCompacted):
        return client.maintenance.hash_kv(result.hash_revision)
    return client.maintenance.hash_kv()


# --- key counts ---
#
# Counts the keys of each resource, so that people can compare a restored cluster with the old one. Drill and recover use it.


OTHER = "(other keys)"
_PREFIX = b"/registry/"
_GROUPED = b"."
_MOST_COUNTED = 2000
"""Each resource takes one request."""


def resource_of(key: bytes) -> str:
    """`pods` for /registry/pods/default/web, `cilium.io/ciliumnodes` for /registry/cilium.io/ciliumnodes/one.

    A first segment with a dot is the group of a custom resource. Services are stored below `services/specs`.
    """
    if not key.startswith(_PREFIX):
        return OTHER
    first, _, rest = key[len(_PREFIX) :].partition(b"/")
    second = rest.partition(b"/")[0]
    if second and (_GROUPED in first or first == b"services"):
        first += b"/" + second
    return first.decode("utf-8", "backslashreplace")


def count_restored(data_directory: Path) -> Mapping[str, int]:
    """The keys of a restored directory by resource."""
    with StoredSource(open_file(data_directory / "member" / "snap" / "db")) as source:
        return count_by_resource(fields[0] for fields in source.key_fields(NEWEST))


def count_by_resource(keys: Iterable[bytes]) -> Mapping[str, int]:
    """The number of keys of each resource, the largest first.

    Leaves out the empty key, which a restore writes to raise the revision.
    """
    return dict(Counter(map(resource_of, filter(None, keys))).most_common())
