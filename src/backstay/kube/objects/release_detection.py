"""Detect a cluster's etcd key prefixes and Kubernetes release from a sample of key-value records.

For a file, the sample is the oldest and newest records, so the time taken does not depend on the file size. For other
sources, it is the first objects of a few kinds, such as the APIServices that the API server registers for itself.
`Evidence` infers the release from the sample.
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
    """Return a sample of key-value pairs from `source` for detecting the key prefixes and the Kubernetes release."""
    if isinstance(source, StoredSource):
        return list(source.sample(_SAMPLE))
    return list(_registered(source, prefixes, revision))


def _registered(source: Source, prefixes: Sequence[str], revision: Revision) -> Iterator[KeyValue]:
    for prefix in prefixes:
        for resource_path in _PLACES:
            selection = Selection(f"{clean_prefix(prefix)}/{resource_path}".replace("//", "/").encode())
            yield from itertools.islice(source.items(selection, revision), _SAMPLE)


def used_prefixes(items: Sequence[KeyValue], prefixes: Sequence[str]) -> tuple[str, ...]:
    """Return the prefixes that occur in the keys of `items`, or all `prefixes` if none of them occurs.

    OpenShift uses several prefixes instead of `/registry`. If any of these occurs, all of them are returned, because
    the sample may not cover every prefix in use.
    """
    starts = {prefix: f"{clean_prefix(prefix)}/".encode() for prefix in prefixes}
    used = tuple(prefix for prefix, start in starts.items() if any(item.key.startswith(start) for item in items))
    if any(prefix != REGISTRY for prefix in used):
        return tuple(prefix for prefix in prefixes if prefix != REGISTRY or prefix in used)
    return used or tuple(prefixes)


def release_of(items: Sequence[KeyValue]) -> Release:
    """Infer the Kubernetes release from a sample of stored values."""
    evidence = Evidence(shipped_table())
    evidence.add_all(items)
    return evidence.release()


# --- the release ---
# The detected Kubernetes release is the oldest one that could have written all of the sampled data. Examples of
# evidence:
#
#     a type           a Workload of scheduling.k8s.io/v1beta1 is stored      at least 1.37
#     a field          field 25 of a Container is stored                      at least 1.34
#     an APIService    the API server has registered v1.resource.k8s.io       at least 1.34
#
# The result is the highest of these lower bounds, or the newest known release if there is no evidence. The result may
# be too low if the cluster does not use any new features, but this only affects a few empty structs and nulls in the
# output. `--kubernetes-version` overrides the result.


_SERVICE = re.compile(rb"/apiservices/(v\d+(?:(?:alpha|beta)\d+)?)\.([a-z0-9.-]*)\Z")
_DEPTH = 8
_OURS = ".k8s.io"
_HEAD = 6
"""The length of the protobuf magic number plus the two bytes that follow it: the tag and length of the type field."""


class Evidence:
    """A collector that infers the minimum Kubernetes release from stored values."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._lowest: Release | None = None
        self._youngest_in: dict[str, Release] = {}
        self._since: dict[str, dict[int, tuple[Release, str]] | None] = {}
        self._spent: set[bytes] = set()
        """The types that no longer need to be inspected, identified by their protobuf envelope header. None of their
        fields is newer than the Kubernetes release detected so far.
        """

    def release(self) -> Release:
        """Return the Kubernetes release inferred from the values added so far."""
        return self._lowest if self._lowest is not None else self._table.newest()

    def add_all(self, items: Iterable[KeyValue]) -> None:
        for item in items:
            self.add(item)

    def add(self, item: KeyValue) -> None:
        """Update the detected release from one stored value. Encrypted values are ignored."""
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
        """Check whether a protobuf message type can be skipped. If none of its fields is newer than the Kubernetes
        release detected so far, it cannot change the result.
        """
        return self._lowest is not None and self._youngest(name) <= self._lowest

    def _since_of(self, name: str) -> dict[int, tuple[Release, str]] | None:
        """Return a mapping from each field number of a message to the minimum release that it implies and the name of
        its nested message type.

        The type name is empty for maps and scalar fields. Return None if the message is unknown.
        """
        if name not in self._since:
            message = self._table.find(name)
            if message is None:
                self._since[name] = None
            else:
                # A field indicates the release only if it was added later than its type. The release that introduced
                # the type is not used, because nested type names are not stored and the type may have existed earlier
                # under another name.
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
        """Return the newest release for which a message's fields, including nested ones, can be evidence."""
        if name not in self._youngest_in:
            # Set a placeholder to prevent infinite recursion in self-referential types.
            self._youngest_in[name] = OLDEST
            known = self._since_of(name) or {}
            below = [self._youngest(inner) for _, inner in known.values() if inner]
            self._youngest_in[name] = max([OLDEST, *below, *(since for since, _ in known.values())])
        return self._youngest_in[name]

    def _at_least(self, release: Release | None) -> None:
        if release is not None and (self._lowest is None or release > self._lowest):
            self._lowest = release
