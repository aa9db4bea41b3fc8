"""Read the Kubernetes objects of a cluster at one revision from a source, on demand.

To limit memory use, listings do not decode values, and objects are decoded one at a time. Custom resource types come
from the cluster's CRDs, which are read once, when they are first needed.
"""

import difflib
import functools
import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from backstay import errors
from backstay.formats.mvcc import KeyValue, Record
from backstay.kube.conversion import Converter
from backstay.kube.crds import resources_of
from backstay.kube.decode import ObjectDecoder
from backstay.kube.keys import PREFIXES, Layout
from backstay.kube.objects import release_detection
from backstay.kube.release import OLDEST, Release
from backstay.kube.resources import Resource, Resources
from backstay.kube.values import Head, Identity, JsonObject, KubernetesObject, Problem
from backstay.runtime.closeable import Closing
from backstay.sources.selection import Selection, seek_among
from backstay.sources.source import NEWEST, Source
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
lazy from backstay.kube.encryption import Decryption
lazy from backstay.kube.key_counts import directories
lazy from backstay.kube.objects.inventory import inventory
lazy from backstay.kube.objects.key_ranges import KeyRanges
lazy from backstay.repository.records import Seek
lazy from backstay.sources.key_text import key_bytes, key_text
lazy from backstay.sources.prefilter import Sieve

_DEFINITIONS = "customresourcedefinitions"
_NO_NAME = Identity("", "", "", "", "", "")
_resources_by_digest: dict[bytes, tuple[Resource, ...]] = {}
"""A cache of the resources that each CRD defines, keyed by the SHA-256 of the stored CRD. CRDs are large and rarely change."""


@dataclass(frozen=True, slots=True)
class Settings:
    """Options for reading Kubernetes objects.

    If `release` is None, the Kubernetes release is detected from the data. If `decryption` is None, encrypted values
    are not decrypted.
    """

    at: Revision = NEWEST
    decryption: Decryption | None = None
    release: Release | None = None
    prefixes: tuple[str, ...] = ()
    """The API server's etcd key prefixes. If empty, they are chosen from `kube.keys.PREFIXES` by sampling the source."""
    with_managed_fields: bool = True
    """Whether objects that are stored as protobuf include `metadata.managedFields`."""


class Choice(NamedTuple):
    """A filter for objects. A field that is None matches everything, and an empty namespace selects cluster-scoped objects."""

    resource: Resource | None = None
    namespace: str | None = None
    name: str | None = None


ANYTHING = Choice()


class Past(NamedTuple):
    """A stored revision of an object. `object` is None if the revision is a deletion."""

    revision: Revision
    sub: int
    key: bytes
    identity: Identity
    object: KubernetesObject | None


class Objects(Closing):
    """A reader for the Kubernetes objects in a source. Use it as a context manager, which closes the source on exit."""

    def __init__(self, source: Source, settings: Settings, sample: Sequence[KeyValue] = ()) -> None:
        self.source = source
        self.settings = settings
        self._sample = sample or release_detection.sample(source, settings.prefixes or PREFIXES, settings.at)
        self.layout = Layout(settings.prefixes or release_detection.used_prefixes(self._sample, PREFIXES))

    @property
    def has_sampled_objects(self) -> bool:
        """Whether a Kubernetes object is among the key-value records that were sampled when the source was opened.
        These records can come from any revision.
        """
        return any(
            (found := self.layout.identify(key_value.key)) is not None and found.resource for key_value in self._sample
        )

    @functools.cached_property
    def release(self) -> Release:
        """The Kubernetes release whose schema is used to present objects."""
        return self.settings.release or release_detection.release_of(self._sample)

    @functools.cached_property
    def _decoder(self) -> ObjectDecoder:
        settings = self.settings
        return ObjectDecoder(
            self.layout, self.release, settings.decryption, with_managed_fields=settings.with_managed_fields
        )

    @functools.cached_property
    def _converter(self) -> Converter:
        return Converter(self.release, self._definition)

    def _definition(self, name: str) -> JsonObject | None:
        """Return the CRD with the given name, or None if it does not exist at this revision."""
        found = self.get(self.find(_DEFINITIONS), name)
        return found.json if found is not None else None

    def at(self, revision: Revision) -> Objects:
        """Return a view of the same source at another revision, using the same Kubernetes release."""
        settings = replace(self.settings, at=revision, release=self.release, prefixes=self.layout.prefixes)
        found = Objects(self.source, settings, self._sample)
        # Reuse the decoder and converter, because a history search visits many revisions and setting up a decoder costs
        # more than using it once.
        found._decoder = self._decoder.with_layout(found.layout)
        found._converter = self._converter.with_definitions(found._definition)
        return found

    def as_in(self, release: Release) -> Objects:
        """Return a view that presents the objects as an API server of the given release would."""
        settings = replace(self.settings, release=release, prefixes=self.layout.prefixes)
        found = Objects(self.source, settings, self._sample)
        found.resources = self.resources  # This includes the resources that were added with `learn`.
        found._defined = self._defined
        found.layout.use(found.resources)
        return found

    @property
    def revision(self) -> Revision:
        """The revision at which objects are read."""
        return self.settings.at or self.source.revision

    @functools.cached_property
    def resources(self) -> Resources:
        """All resource types of the cluster. The cluster's CRDs are read on first access."""
        self.layout.use(self._defined)
        return self._defined

    @functools.cached_property
    def _defined(self) -> Resources:
        choice = Choice(self.layout.resources.find(_DEFINITIONS))
        # CRDs decode the same way in every Kubernetes release, so release detection can be skipped.
        decoder = ObjectDecoder(self.layout, OLDEST, self.settings.decryption)
        return Resources(resource for item in self._items(choice) for resource in _defined_by(item, decoder))

    @functools.cached_property
    def undefined(self) -> tuple[Resource, ...]:
        """The resource types that have stored objects but are neither built into backstay nor defined by a CRD."""
        return tuple(_undefined_resources(self))

    def learn(self, resources: Iterable[Resource]) -> None:
        """Register resource types that the source does not define, so that their stored objects can be identified."""
        new = [resource for resource in resources if self.resources.stored_at(resource.stored_below) is None]
        if new:
            self.resources = Resources((*self.resources.custom, *new))
            self.layout.use(self.resources)

    def of_kind(self, group: str, kind: str) -> Resource | None:
        """Return the resource for a kind, or None if it is unknown. CRDs are read only if the kind is not built in."""
        return self.layout.resources.of_kind(group, kind) or self.resources.of_kind(group, kind)

    def find(self, text: str) -> Resource:
        """Resolve a resource name that the user typed, such as `deploy` or `widgets.example.com`.

        Raise `ResourceUnknown` if there is no match.
        """
        found = self.layout.resources.find(text) or self.resources.find(text)
        if found is None:
            self.learn(self.undefined)
            found = self.resources.find(text)
        if found is None:
            self.learn(self._formerly_defined())
            found = self.resources.find(text)
        if found is None:
            known = [resource.resource for resource in self.resources]
            near = difflib.get_close_matches(text.lower(), known, 1)
            step = f"did you mean {near[0]}?" if near else ""
            there = inventory(self.source.keys(Selection(), self.settings.at), self.layout).text()
            raise errors.ResourceUnknown(
                f"the resource type {text!r} does not exist in the source", why=there, next_step=step
            )
        return found

    def _formerly_defined(self) -> tuple[Resource, ...]:
        """Return the resources defined by the CRDs in the source's revision history, including deleted CRDs."""
        definitions = {
            past.key: past.object.json
            for past in self.past(Choice(self.layout.resources.find(_DEFINITIONS)))
            if past.object is not None and past.object.json is not None
        }
        return tuple(resources_of(definitions.values()))

    def seek(
        self, namespaces: Collection[str] | None = None, is_wanted: Callable[[Resource], bool] = lambda resource: True
    ) -> Seek:
        """Return a function that lets a source skip unwanted keys, for use as `Selection.seek`.

        It skips the known resources that `is_wanted` rejects, and namespaced objects outside `namespaces`. Sources are
        not required to use the function, so the caller must still filter the results.
        """
        return KeyRanges(self.layout.prefixes, lambda: self._defined, is_wanted, namespaces).seek

    def heads(self, choice: Choice = ANYTHING, *, seek: Seek | None = None) -> Iterator[Head]:
        """Yield the name, kind and size of each selected object in key order, without decoding it.

        If `choice` has no filter, keys outside the API server's prefixes are included with an empty identity. Keys that
        `seek` skips may be omitted.
        """
        make, empty = tuple.__new__, _NO_NAME
        identify = self.layout.identify
        resources_read, is_chosen = choice.resource is not None, choice != ANYTHING
        for selection in self.selections(choice, seek):
            for entry in self.source.keys(selection, self.settings.at):
                # Load the CRDs after reading the first key, so that a single pass over the file finds both the keys and
                # the CRDs.
                if not resources_read:
                    resources_read = self.resources is not None
                key, create, mod, version, lease, size = entry
                identity = identify(key)
                if is_chosen and (identity is None or not _fits(identity, choice)):
                    continue
                yield make(Head, (key, identity or empty, create, mod, version, lease, size))

    def objects(
        self, choice: Choice = ANYTHING, *, only: Collection[bytes] | None = None, sieve: Sieve | None = None
    ) -> Iterator[KubernetesObject]:
        """Yield the selected objects, decoded and in key order.

        If `choice` has no filter, keys outside the API server's prefixes are included too. Two optional arguments avoid
        unnecessary decoding: `only` lists the keys to decode, and `sieve` rejects values before they are decoded.
        """
        return self._decoded(choice, only, sieve)

    def items(self, choice: Choice) -> Iterator[KeyValue]:
        """Yield the raw key-value pairs of the selected objects, for callers that `decode` only some of them."""
        return self._items(choice)

    def get(self, resource: Resource, name: str, namespace: str = "") -> KubernetesObject | None:
        """Return the specified object, or None if it does not exist at this revision."""
        for prefix in self.layout.prefixes:
            found = self.read(self.layout.key(resource, name, namespace, prefix=prefix))
            if found is not None:
                return found
        return None

    def read(self, key: bytes) -> KubernetesObject | None:
        """Return the object stored at `key`, or None if it does not exist at this revision."""
        item = self.source.get(key, self.settings.at)
        return self.decode(item) if item is not None else None

    def decode(self, item: KeyValue) -> KubernetesObject:
        """Decode a key-value pair into the object that the API server would return.

        Decoding failures are reported in the result. Only errors from reading the source are raised.
        """
        found = self._decoder.decode(item)
        if found.json is None or found.problem is not None or not found.identity.resource:
            return found
        json, why = self._converter.served(found.identity, found.json)
        if json is found.json and not why:
            return found
        return replace(found, json=json, problem=Problem("not-converted", why) if why else None)

    def in_version(self, found: KubernetesObject, api_version: str) -> KubernetesObject:
        """Convert a decoded object to another API version.

        If it cannot be converted, return it in its current version with `problem` set.
        """
        if found.json is None or found.problem is not None or found.json.get("apiVersion") == api_version:
            return found
        json = self._converter.in_version(found.identity, found.json, api_version)
        if json is None:
            return replace(found, problem=Problem("not-converted", f"it cannot be converted to {api_version}"))
        return replace(found, json=json)

    def custom_versions(self, resource: Resource) -> tuple[str, ...]:
        """Return the API versions to which a custom resource can be converted, or an empty tuple if it has no CRD."""
        return self._converter.custom_type(resource.group_resource).versions

    def with_defaults(self, identity: Identity, json: JsonObject) -> JsonObject:
        """Apply the API server's default values to an object that was modified after reading. `json` may be modified in place."""
        return self._converter.served(identity, json)[0]

    def look_up(self, text: str) -> KubernetesObject:
        """Look up an object by a key that the user typed, accepting the abbreviated forms of `Layout.candidates`.

        If there is no match, raise `ObjectNotFound` with the keys that were tried.
        """
        written = key_text(key_bytes(text))
        tried = []
        for is_last in (False, True):
            if is_last:
                _ = self.resources  # Load the CRDs, because the name may refer to a custom resource.
            for key in self.layout.candidates(written):
                if key in tried:
                    continue
                tried.append(key)
                found = self.read(key)
                if found is not None:
                    return found
        raise errors.ObjectNotFound(
            f"the key {text} does not exist", why="backstay looked for " + ", ".join(key_text(key) for key in tried)
        )

    def history(self, key: bytes) -> Iterator[Past]:
        """Yield every stored revision of a key up to `revision`, oldest first."""
        return (self._past(record) for record in self.source.history(key) if self._shows(record))

    def versions(self, key: bytes) -> Iterator[Past]:
        """Yield every stored version of a key. Unlike `history`, this includes the versions in earlier backups if the
        source is a repository.
        """
        return (self._past(record) for record in self.source.versions(key) if self._shows(record))

    def past(
        self, choice: Choice = ANYTHING, *, is_wanted: Callable[[KeyValue], bool] = lambda item: True
    ) -> Iterator[Past]:
        """Yield every stored revision of the selected objects up to `revision`, in revision order.

        Revisions that `is_wanted` rejects are skipped without being decoded.
        """
        seek = self.seek([choice.namespace]) if choice.namespace and choice.resource is None else None
        for selection in self.selections(choice, seek):
            for record in self.source.records(selection):
                identity = self.layout.identify(record.item.key)
                is_chosen = choice == ANYTHING or (identity is not None and _fits(identity, choice))
                if is_chosen and self._shows(record) and is_wanted(record.item):
                    yield self._past(record)

    def close(self) -> None:
        """Close the source."""
        self.source.close()

    def _shows(self, record: Record) -> bool:
        return not self.settings.at or record.revision.main <= self.settings.at

    def _past(self, record: Record) -> Past:
        item = record.item
        decoded = None if record.revision.tombstone else self.decode(item)
        identity = decoded.identity if decoded is not None else self.layout.identify(item.key) or _NO_NAME
        return Past(Revision(record.revision.main), record.revision.sub, item.key, identity, decoded)

    def _decoded(
        self, choice: Choice, only: Collection[bytes] | None = None, sieve: Sieve | None = None
    ) -> Iterator[KubernetesObject]:
        decode = self.decode
        seek = seek_among(only) if only is not None and choice.resource is None else None
        for item in self._items(choice, sieve, seek):
            if only is None or item.key in only:
                yield decode(item)

    def _items(self, choice: Choice, sieve: Sieve | None = None, seek: Seek | None = None) -> Iterator[KeyValue]:
        for selection in self.selections(choice, seek):
            for item in self._read(selection, sieve):
                if choice != ANYTHING:
                    identity = self.layout.identify(item.key)
                    if identity is None or not _fits(identity, choice):
                        continue
                yield item

    def _read(self, selection: Selection, sieve: Sieve | None) -> Iterator[KeyValue]:
        source, at = self.source, self.settings.at
        if sieve is None:
            return source.items(selection, at)
        if isinstance(source, StoredSource):
            return source.sifted_items(selection, at, sieve)
        return (item for item in source.items(selection, at) if sieve.may_hold(item.value))

    def selections(self, choice: Choice, seek: Seek | None = None) -> Iterator[Selection]:
        """Yield key ranges that contain the selected objects. For a file source, each range may need a full scan."""
        if choice.resource is None:
            yield Selection(seek=seek)
            return
        for prefix in self.layout.prefixes:
            directory = self.layout.directory(choice.resource, choice.namespace or "", prefix=prefix)
            is_one = choice.name is not None and (choice.namespace is not None or not choice.resource.namespaced)
            yield Selection(directory + (choice.name or "").encode() if is_one else directory)


def _defined_by(item: KeyValue, decoder: ObjectDecoder) -> tuple[Resource, ...]:
    """Return the resources that a stored CustomResourceDefinition defines."""
    digest = hashlib.sha256(item.value).digest()
    resources = _resources_by_digest.get(digest)
    if resources is None:
        definition = decoder.decode(item)
        resources = tuple(resources_of([definition.json] if definition.json is not None else []))
        # Do not cache encrypted CRDs, because the result depends on the caller's decryption keys.
        if not definition.encrypted:
            _resources_by_digest[digest] = resources
    return resources


def _fits(identity: Identity, choice: Choice) -> bool:
    resource, namespace, name = choice
    if resource is not None and (identity.resource != resource.resource or identity.group != resource.group):
        return False
    if name is not None and identity.name != name:
        return False
    if namespace is not None and identity.namespace != namespace:
        # A cluster-scoped resource matches any namespace filter.
        return resource is not None and not resource.namespaced and not identity.namespace
    return True


def open_objects(source: Source, settings: Settings | None = None) -> Objects:
    """Open a reader for the Kubernetes objects in `source`. Closing the reader also closes the source.

    A sample of key-value records is read to detect the key prefixes and the Kubernetes release. Errors from reading the
    source are propagated.
    """
    return Objects(source, settings or Settings())


def _undefined_resources(objects: Objects) -> Iterator[Resource]:
    """Yield the resource types that have stored objects but no definition, in key order.

    These belong to OpenShift, another API server or a deleted CRD:

        /openshift.io/routes/shop/web     routes.route.openshift.io, Route

    The plural name (`routes`) and storage path come from the key. The kind (`Route`) comes from a stored value, as does
    the group if the key has none.
    """
    seen: set[str] = set()
    # Collect the directories first, because values cannot be read during a key scan. The scan is short.
    unknown = Selection(seek=objects.seek(is_wanted=lambda resource: False))
    found = list(directories(objects.source.keys(unknown, objects.settings.at)))
    resources = objects.resources
    for directory in found:
        identity = objects.layout.identify(directory.example)
        if identity is None or identity.kind or not identity.resource:
            continue
        place = f"{identity.group}/{identity.resource}" if identity.group else identity.resource
        if place in seen or resources.stored_at(place) is not None:
            continue
        seen.add(place)
        stored = objects.read(directory.example)
        kind = stored.identity.kind if stored is not None else ""
        group, slash, _ = (stored.stored_api_version if stored is not None else "").rpartition("/")
        yield Resource(
            group if slash and not identity.group else identity.group,
            identity.resource,
            kind,
            bool(identity.namespace),
            place,
            singular=kind.lower() or identity.resource.removesuffix("s"),
            is_custom=True,
        )
