"""The Python API for reading Kubernetes objects from etcd data: `from backstay import open_source`.

    with open_source("backup.db") as backup:
        backup["/registry/pods/default/nginx"]["spec"]

A `Backup` is a read-only mapping from etcd keys to objects in the API server's JSON format. It reads objects on demand
and keeps only their positions in memory. The interface is the same for a snapshot file, a data directory, a repository
and a running etcd.
"""

import os
import warnings
import weakref
from collections.abc import Callable, ItemsView, Iterator, Mapping, Sequence, ValuesView
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay.kube.objects import Choice, Objects, Settings, open_objects
from backstay.kube.release import Release
from backstay.kube.values import Head, JsonObject, KubernetesObject
from backstay.resolve.connection_options import resolve
from backstay.resolve.decryption_keys import decryption_of
from backstay.resolve.point_in_time import state_of_opened
from backstay.resolve.repositories import Access
from backstay.resolve.sources import NO_CACHE, Sources
from backstay.resolve.time_zones import require_zone
from backstay.runtime.clock import SystemClock
from backstay.runtime.closeable import Closing
from backstay.sources import Selection, key_bytes, key_text
from backstay.telemetry import SilentReporter
from backstay.text.values import Revision
lazy from backstay.kube.compare import ObjectChange
lazy from backstay.kube.compare.changes import changes
lazy from backstay.sources.repository.saved_state import SavedState

_EVERYTHING = Selection()
_Path = str | Path


class Version(NamedTuple):
    """A stored revision of a key. `object` is None if the key was deleted in this revision."""

    revision: int
    object: JsonObject | None


class Backup(Closing, Mapping[str, JsonObject]):
    """A read-only mapping from etcd keys to Kubernetes objects at one revision. Call `close` or use it as a context
    manager.

    A backup that is not closed explicitly is closed when it is garbage collected. An active iterator keeps it open.

    Non-Kubernetes values are normally wrapped: `{"$text": ...}` for text such as `compact_rev_key`, and
    `{"$problem": ...}` for values that cannot be decrypted or decoded. Use `select` to also get the encoding, size and
    revisions.
    """

    def __init__(self, objects: Objects, close: Callable[[], None] | None = None) -> None:
        self._objects = objects
        self._close = weakref.finalize(self, close or objects.close)
        self._opened_by: Backup | None = None

    @property
    def revision(self) -> int:
        """The etcd revision at which the objects are read."""
        return self._objects.revision

    @property
    def state(self) -> SavedState | None:
        """The restore point that `open_source` selected, or None if the source is not a repository. Its `omissions`
        attribute explains why any newer changes were not included.
        """
        return state_of_opened(self._objects)

    @property
    def release(self) -> str:
        """The Kubernetes release whose API format is used for the objects, such as `1.34`."""
        return str(self._objects.release)

    def __getitem__(self, key: str) -> JsonObject:
        found = self._objects.read(key_bytes(key))
        if found is None:
            raise KeyError(key)
        return _shown(found)

    def __contains__(self, key: object) -> bool:
        settings = self._objects.settings
        return isinstance(key, str) and self._objects.source.get(key_bytes(key), settings.at) is not None

    def __iter__(self) -> Iterator[str]:
        return self._held(key_text(head.key) for head in self._objects.heads())

    def __len__(self) -> int:
        settings = self._objects.settings
        return self._objects.source.count(_EVERYTHING, settings.at, sizes=False).keys

    def items(self) -> ItemsView[str, JsonObject]:
        """Return a view of `(key, object)` pairs that reads the source in a single pass and decodes one object at a time."""
        return _Items(self)

    def values(self) -> ValuesView[JsonObject]:
        """Return a view of the objects in key order."""
        return _Values(self)

    def find(self, text: str) -> JsonObject:
        """Look up an object by its short or full key, such as `services/default/web` or
        `/registry/services/default/web`.

        Raises `ObjectNotFound` if there is no such object. The error lists the keys that were tried.
        """
        return _shown(self._objects.look_up(text))

    def select(
        self, resource: str | None = None, namespace: str | None = None, name: str | None = None
    ) -> Iterator[KubernetesObject]:
        """Iterate over the matching objects in key order.

        `resource` is any name that kubectl accepts, such as `pods`, `deploy` or `widgets.example.com`. Raises
        `ResourceUnknown` if the name is not recognised.
        """
        return self._held(self._objects.objects(self._choice(resource, namespace, name)))

    def list(
        self, resource: str | None = None, namespace: str | None = None, name: str | None = None
    ) -> Iterator[Head]:
        """Iterate over the names, kinds, revisions and sizes of the matching objects. This is much faster than `select`."""
        return self._held(self._objects.heads(self._choice(resource, namespace, name)))

    def at(self, revision: int) -> Backup:
        """Return a new `Backup` that reads the same source at an older revision. Closing the original backup also
        closes the new one.
        """
        older = Backup(self._objects.at(Revision(revision)))
        older._close.detach()
        older._opened_by = self
        return older

    def history(self, key: str) -> Iterator[Version]:
        """Yield a key's stored revisions up to `revision`, oldest first. The iterator is empty if there are none."""
        for past in self._objects.history(key_bytes(key)):
            yield Version(past.revision, _shown(past.object) if past.object is not None else None)

    def diff(self, newer: Backup) -> Iterator[ObjectChange]:
        """Iterate in key order over the objects that differ between this backup and `newer`, including their changed fields."""
        return self._held(newer._held(changes(self._objects, newer._objects)))

    def close(self) -> None:
        """Close the source. Further calls have no effect."""
        self._close()

    def __repr__(self) -> str:
        return f"<Backup of {self._objects.source.describe()} at revision {self.revision}>"

    def _choice(self, resource: str | None, namespace: str | None, name: str | None) -> Choice:
        return Choice(self._objects.find(resource) if resource is not None else None, namespace, name)

    def _read(self) -> Iterator[tuple[str, JsonObject]]:
        return self._held((key_text(obj.key), _shown(obj)) for obj in self._objects.objects())

    def _held[T](self, found: Iterator[T]) -> Iterator[T]:
        """Yield from `found` while keeping this backup open, because the caller may not hold another reference to it."""
        yield from found


class _Items(ItemsView[str, JsonObject]):
    _mapping: Backup

    def __iter__(self) -> Iterator[tuple[str, JsonObject]]:
        return self._mapping._read()


class _Values(ValuesView[JsonObject]):
    _mapping: Backup

    def __iter__(self) -> Iterator[JsonObject]:
        return (value for _, value in self._mapping._read())


def open_source(
    source: _Path,
    *,
    at: int | str = 0,
    encryption_config: _Path | None = None,
    kms_keys: _Path | None = None,
    kubernetes_version: str = "",
    prefixes: Sequence[str] = (),
    identities: Sequence[_Path] = (),
    environment: Mapping[str, str] | None = None,
    endpoints: Sequence[str] = (),
    cacert: _Path = "",
    cert: _Path = "",
    key: _Path = "",
    user: str = "",
    password: str = "",
    adopt_log: bool = False,
) -> Backup:
    """Open a snapshot file, a data directory, a repository (a directory or URL) or `live` to read its Kubernetes
    objects.

    By default, a repository is read at its latest restore point, including the change archive. If the most recent
    changes cannot be read, the latest readable restore point is used, a `UserWarning` is issued and
    `Backup.state.omissions` lists the reasons.

    * `at` is a revision. For a repository, it can also be `latest` (the latest backup), a tag or a time.
    * `encryption_config` is the API server's EncryptionConfiguration file, and `kms_keys` provides the KMS keys.
    * `identities` are the private key files that decrypt a repository, and `environment` provides its storage
      credentials.
    * `endpoints`, `cacert`, `cert`, `key`, `user` and `password` apply to `live`.
    * `adopt_log` applies every entry in a data directory's WAL, even if the WAL does not record it as committed.

    Raises a `backstay.errors.BackstayError`, such as `SourceNotFound`, with the error code in `kind.code`.
    """
    now = SystemClock().now()
    require_zone(str(at), now, lambda time: f"at={time!r}")
    if "@" in str(source) and not os.path.lexists(source):
        before, _, time = str(source).rpartition("@")
        require_zone(time, now, lambda zoned: repr(f"{before}@{zoned}"))
    decryption = None
    if encryption_config is not None:
        decryption = decryption_of(Path(encryption_config), Path(kms_keys) if kms_keys is not None else None)
    release = Release.parse(kubernetes_version) if kubernetes_version else None
    settings = Settings(Revision(at if isinstance(at, int) else 0), decryption, release, tuple(prefixes))
    texts = {"cacert": str(cacert), "cert": str(cert), "key": str(key), "user": user, "password": password}
    connection = resolve({name: (text,) for name, text in texts.items() if text}, os.environ)
    if endpoints:
        connection = replace(connection, endpoints=tuple(endpoints), discovery_srv=None)
    sources = Sources(
        connection,
        Access.from_arguments(tuple(str(identity) for identity in identities), {**os.environ, **(environment or {})}),
        at="" if isinstance(at, int) else at,
        cache=NO_CACHE,
        adopt_log=adopt_log,
    )
    with ExitStack() as opened:
        objects = open_objects(opened.enter_context(sources.open(str(source), SilentReporter())), settings)
        if (state := state_of_opened(objects)) is not None and not 0 < settings.at <= state.revision:
            for omission in state.omissions:
                warnings.warn(omission.reason, stacklevel=2)
        return Backup(objects, opened.pop_all().close)
    raise AssertionError("an ExitStack keeps no exception")


def _shown(obj: KubernetesObject) -> JsonObject:
    """Return the object's JSON, or a `$problem` or `$text` placeholder if the value is not a readable Kubernetes object."""
    if obj.json is not None:
        return obj.json
    if obj.problem is not None:
        return {"$problem": {"code": obj.problem.code, "text": obj.problem.text}}
    return {"$text": obj.text}
