"""Compare the responses of a real etcd, started on a restored data directory, with the values in the restored file.
Used by `drill` and `recover`.
"""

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
    """One comparison of a predicted value with the actual one (`answered`), which is normally the server's response.
    `answered` is None if it is unknown.
    """

    what: str
    predicted: str
    answered: str | None

    @property
    def agrees(self) -> bool:
        return self.answered is None or self.answered == self.predicted


def unasked(result: RestoreResult, resources: Mapping[str, int]) -> tuple[ServerAnswer, ...]:
    """Return the expected hash and key count without any actual values to compare them with. This is used if the server
    cannot be queried because it requires authentication.
    """
    return (
        ServerAnswer(_hash_name(result), _hash_text(result.hash, result.compact_revision), None),
        ServerAnswer("keys", str(sum(resources.values())), None),
    )


def ask(client: Client, result: RestoreResult, resources: Mapping[str, int]) -> tuple[ServerAnswer, ...]:
    """Query the server and compare its HashKV, total key count and per-resource key counts with the expected values."""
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
    """Compare the restored etcd's key counts with the expected ones. Unlike `ask`, this skips HashKV, which requires
    etcd to read every value.
    """
    counted = _count_served(client, Revision(result.hash_revision), resources)
    return (
        ServerAnswer("keys", str(sum(resources.values())), str(sum(counted.values()))),
        *_by_resource(resources, counted),
    )


def _count_served(client: Client, revision: Revision, expected: Mapping[str, int]) -> Mapping[str, int]:
    """Return the server's key count for each resource.

    Count-only range requests use etcd's index and are much faster than listing keys, so keys are listed only if the
    counts differ or there are too many resources.
    """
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
    """Return the server's HashKV at the expected revision.

    Some etcd versions refuse to compute HashKV at the compact revision, in which case the latest revision is used.
    """
    with contextlib.suppress(errors.RevisionCompacted):
        return client.maintenance.hash_kv(result.hash_revision)
    return client.maintenance.hash_kv()


# --- key counts ---
# Per-resource key counts let the operator compare a restored cluster with the original. They are used by `drill` and
# `recover`.


OTHER = "(other keys)"
_PREFIX = b"/registry/"
_GROUPED = b"."
_MOST_COUNTED = 2000
"""The maximum number of resources to count individually, because each needs its own request."""


def resource_of(key: bytes) -> str:
    """Return the resource name for an etcd key, such as `pods` for /registry/pods/default/web or
    `cilium.io/ciliumnodes` for /registry/cilium.io/ciliumnodes/one.

    A first segment that contains a dot is the API group of a custom resource. Services are stored under
    `services/specs`.
    """
    if not key.startswith(_PREFIX):
        return OTHER
    first, _, rest = key[len(_PREFIX) :].partition(b"/")
    second = rest.partition(b"/")[0]
    if second and (_GROUPED in first or first == b"services"):
        first += b"/" + second
    return first.decode("utf-8", "backslashreplace")


def count_restored(data_directory: Path) -> Mapping[str, int]:
    """Count the keys of each resource in a restored data directory."""
    with StoredSource(open_file(data_directory / "member" / "snap" / "db")) as source:
        return count_by_resource(fields[0] for fields in source.key_fields(NEWEST))


def count_by_resource(keys: Iterable[bytes]) -> Mapping[str, int]:
    """Count the keys of each resource, in descending order of count.

    The empty key, which a restore writes to bump the revision, is excluded.
    """
    return dict(Counter(map(resource_of, filter(None, keys))).most_common())
