"""Guesses the prefixes and the release of a cluster from a few records, before everything is read.

From a file, the oldest and the newest records are read, which takes the same time for any size. From other sources, the first
objects of a few kinds are read, such as the APIServices that the API server registers for itself. `evidence` derives the release
from these records.
"""

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.formats.kubernetes_storage import PROTOBUF_MAGIC
from backstay.formats.mvcc import KeyValue
from backstay.kube.envelope import open_envelope
from backstay.kube.keys import REGISTRY, clean_prefix
from backstay.kube.release import OLDEST, Release
from backstay.kube.schema import Table, message_name, shipped_table
from backstay.sources.selection import Selection
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
lazy from backstay.sources.source import Source

_SAMPLE = 400
_PLACES = ("apiregistration.k8s.io/apiservices/", "csinodes/", "leases/kube-system/", "")


def sample(source: Source, prefixes: Sequence[str], revision: Revision) -> list[KeyValue]:
    """Some records of `source`, which are enough to guess the prefixes and the release of its cluster."""
    if isinstance(source, StoredSource):
        return list(source.sample(_SAMPLE))
    return list(_registered(source, prefixes, revision))


def _registered(source: Source, prefixes: Sequence[str], revision: Revision) -> Iterator[KeyValue]:
    for prefix in prefixes:
        for resource_path in _PLACES:
            selection = Selection(f"{clean_prefix(prefix)}/{resource_path}".replace("//", "/").encode())
            yield from itertools.islice(source.items(selection, revision), _SAMPLE)


def used_prefixes(items: Sequence[KeyValue], prefixes: Sequence[str]) -> tuple[str, ...]:
    """The prefixes that occur in the keys of `items`; all `prefixes` if none occurs.

    OpenShift uses several prefixes instead of `/registry`. If one of them occurs, all of them are returned, because a sample may
    not contain all prefixes that the cluster uses.
    """
    starts = {prefix: f"{clean_prefix(prefix)}/".encode() for prefix in prefixes}
    used = tuple(prefix for prefix, start in starts.items() if any(item.key.startswith(start) for item in items))
    if any(prefix != REGISTRY for prefix in used):
        return tuple(prefix for prefix in prefixes if prefix != REGISTRY or prefix in used)
    return used or tuple(prefixes)


def release_of(items: Sequence[KeyValue]) -> Release:
    """The release that `items` point to."""
    evidence = Evidence(shipped_table())
    evidence.add_all(items)
    return evidence.release()


# --- the release ---
#
# Detects which release of Kubernetes wrote a store: the lowest release that can have written everything in it.
#
#     a type                 Workload of scheduling.k8s.io/v1beta1 is stored                  at least 1.37
#     a field                field 25 of a Container is stored                                at least 1.34
#     an APIService          v1.resource.k8s.io is registered, by the server for itself       at least 1.34
#
# The result is the highest of these releases, or the newest release in the table if there is no evidence. If a store uses no new
# features, the result may be too low. Then the output differs only in a few empty structs and nulls. `--kubernetes-version`
# overrides the result.


_SERVICE = re.compile(rb"/apiservices/(v\d+(?:(?:alpha|beta)\d+)?)\.([a-z0-9.-]*)\Z")
_DEPTH = 8
_OURS = ".k8s.io"
_HEAD = 6
"""The size of the magic and the two bytes after it: the tag and the length of the type."""


class Evidence:
    """Collects evidence for a release, item by item."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._lowest: Release | None = None
        self._youngest_in: dict[str, Release] = {}
        self._since: dict[str, dict[int, tuple[Release, str]] | None] = {}
        self._spent: set[bytes] = set()
        """The first bytes of values whose types cannot give more evidence."""

    def release(self) -> Release:
        """The release that all items so far point to."""
        return self._lowest if self._lowest is not None else self._table.newest()

    def add_all(self, items: Iterable[KeyValue]) -> None:
        """Add every item of `items`."""
        for item in items:
            self.add(item)

    def add(self, item: KeyValue) -> None:
        """Add one stored value of any kind. Encrypted values give no evidence."""
        service = _SERVICE.search(item.key)
        if service is not None:
            version, group = service[1].decode(), service[2].decode()
            if not group or "." not in group or group.endswith(_OURS):
                name = message_name(f"{group}/{version}" if group else version, "")
                self._at_least(self._table.package_since(name.rstrip(".")))
        elif item.value.startswith(PROTOBUF_MAGIC):
            head = item.value[: _HEAD + item.value[_HEAD - 1]] if len(item.value) > _HEAD else item.value
            if head in self._spent:
                return
            try:
                envelope = open_envelope(item.value)
                name = message_name(envelope.api_version, envelope.kind)
                if (message := self._table.find(name)) is not None:
                    self._at_least(message.since)
                if self._is_spent(name):
                    self._spent.add(head)
                    return
                self._message(name, envelope.data, envelope.start, envelope.end, 0)
            except FormatError:
                return

    def _message(self, name: str, data: bytes, start: int, end: int, depth: int) -> None:
        known = self._since_of(name)
        if not known or depth > _DEPTH:
            return
        if self._is_spent(name):
            return
        position = start
        while position < end:
            tag, position = protowire.read_varint(data, position, end)
            value, position = protowire.read_varint(data, position, end)
            number, wire = tag >> 3, tag & 7
            since, inner = known.get(number, (None, ""))
            if wire == protowire.BYTES:
                if value > end - position:
                    raise FormatError("field extends past the end of its message", offset=position)
                if inner:
                    self._message(inner, data, position, position + value, depth + 1)
                position += value
            elif wire != protowire.VARINT:
                return
            self._at_least(since)

    def _is_spent(self, name: str) -> bool:
        """Whether a message cannot give more evidence than has been found."""
        return self._lowest is not None and self._youngest(name) <= self._lowest

    def _since_of(self, name: str) -> dict[int, tuple[Release, str]] | None:
        """By field number: the first release that has the field, and the type of the message in it, or an empty string."""
        if name not in self._since:
            message = self._table.find(name)
            if message is None:
                self._since[name] = None
            else:
                # The name of an inner type is not stored, and may have changed. So only fields that came later are evidence.
                young = {number: since for number, since in message.since_of_fields().items() if since > message.since}
                self._since[name] = {
                    field.number: (
                        young.get(field.number, OLDEST),
                        field.type if "." in field.type and not field.is_map else "",
                    )
                    for field in message.fields(OLDEST)
                }
        return self._since[name]

    def _youngest(self, name: str) -> Release:
        """The release that added the newest field of a message, or of any message inside it."""
        if name not in self._youngest_in:
            self._youngest_in[name] = OLDEST  # for types that contain themselves
            known = self._since_of(name) or {}
            below = [self._youngest(inner) for _, inner in known.values() if inner]
            self._youngest_in[name] = max([OLDEST, *below, *(since for since, _ in known.values())])
        return self._youngest_in[name]

    def _at_least(self, release: Release | None) -> None:
        if release is not None and (self._lowest is None or release > self._lowest):
            self._lowest = release
