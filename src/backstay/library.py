"""The Kubernetes objects of a source for programs: `from backstay import open_source`.

    with open_source("backup.db") as backup:
        backup["/registry/pods/default/nginx"]["spec"]

A `Backup` is a read-only mapping from a key's text to the object as the API server prints it. It reads objects on demand,
keeps only their positions in memory, and works the same for a snapshot file, a data directory, a repository and a running etcd.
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
    """One stored revision of a key; `object` is None if this revision deleted it."""

    revision: int
    object: JsonObject | None


class Backup(Closing, Mapping[str, JsonObject]):
    """The objects of a source at one revision, by key. Close it, or use it in a `with` block.

    Otherwise it is closed when nothing refers to it any more; a running iteration keeps it open.

    Values that are not objects are labelled: `{"$text": ...}` for text such as `compact_rev_key`, `{"$problem": ...}` for
    values that cannot be decrypted or read. `select` also returns the encoding, size and revisions.
    """

    def __init__(self, objects: Objects, close: Callable[[], None] | None = None) -> None:
        self._objects = objects
        self._close = weakref.finalize(self, close or objects.close)
        self._opened_by: Backup | None = None

    @property
    def revision(self) -> int:
        """The etcd revision of these objects."""
        return self._objects.revision

    @property
    def state(self) -> SavedState | None:
        """The state that `open_source` has chosen in a repository, and what it omits. None for other sources."""
        return state_of_opened(self._objects)

    @property
    def release(self) -> str:
        """The Kubernetes release whose API format the objects have, such as `1.34`."""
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
        """Keys with their objects, read in one pass and decoded one by one."""
        return _Items(self)

    def values(self) -> ValuesView[JsonObject]:
        """The objects in the order of their keys."""
        return _Values(self)

    def find(self, text: str) -> JsonObject:
        """The object for a key as people write it: `services/default/web` or `/registry/services/default/web`.

        Raises `ObjectNotFound` with the keys that were tried.
        """
        return _shown(self._objects.look_up(text))

    def select(
        self, resource: str | None = None, namespace: str | None = None, name: str | None = None
    ) -> Iterator[KubernetesObject]:
        """The objects of a resource, sorted by key.

        `resource` is a name that kubectl accepts: `pods`, `deploy`, `widgets.example.com`. Raises `ResourceUnknown`.
        """
        return self._held(self._objects.objects(self._choice(resource, namespace, name)))

    def list(
        self, resource: str | None = None, namespace: str | None = None, name: str | None = None
    ) -> Iterator[Head]:
        """Like `select`, but many times faster, because it returns only names, kinds, revisions and sizes."""
        return self._held(self._objects.heads(self._choice(resource, namespace, name)))

    def at(self, revision: int) -> Backup:
        """The same source at an older revision, as another `Backup`. Closing this backup closes both."""
        older = Backup(self._objects.at(Revision(revision)))
        older._close.detach()
        older._opened_by = self
        return older

    def history(self, key: str) -> Iterator[Version]:
        """Every stored revision of a key, oldest first; empty for a key that never existed."""
        for past in self._objects.history(key_bytes(key)):
            yield Version(past.revision, _shown(past.object) if past.object is not None else None)

    def diff(self, newer: Backup) -> Iterator[ObjectChange]:
        """The objects that differ between this backup and `newer`, with the changed fields, sorted by key."""
        return self._held(newer._held(changes(self._objects, newer._objects)))

    def close(self) -> None:
        """Close the source. A second call does nothing."""
        self._close()

    def __repr__(self) -> str:
        return f"<Backup of {self._objects.source.describe()} at revision {self.revision}>"

    def _choice(self, resource: str | None, namespace: str | None, name: str | None) -> Choice:
        return Choice(self._objects.find(resource) if resource is not None else None, namespace, name)

    def _read(self) -> Iterator[tuple[str, JsonObject]]:
        return self._held((key_text(obj.key), _shown(obj)) for obj in self._objects.objects())

    def _held[T](self, found: Iterator[T]) -> Iterator[T]:
        """Yield from `found` while keeping this backup open: the caller may have no other reference to it."""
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
    """The objects of a snapshot file, a data directory, a repository (a directory or an address), or `live`.

    Without `at`, a repository is read at its newest saved state, including the change archive. If newer changes cannot be read,
    the result is the newest readable state, a `UserWarning` is issued, and `Backup.state.omissions` has the reasons.

    `at` is a revision; for a repository it can also be `latest` (the latest backup), a tag or a time. `encryption_config` is the
    API server's file for encryption at rest, with KMS keys in `kms_keys`. `identities` are files that decrypt a repository, whose
    storage is accessed with the credentials in `environment`. `endpoints`, `cacert`, `cert`, `key`, `user` and `password` are for
    `live`. With `adopt_log`, every entry in the log of a data directory is applied, even if the log does not show that the entry
    was committed.

    Raises `SourceNotFound` and similar errors (`backstay.errors.BackstayError`, with `kind.code`).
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
    """The object, or a labelled placeholder for a value that is not an object."""
    if obj.json is not None:
        return obj.json
    if obj.problem is not None:
        return {"$problem": {"code": obj.problem.code, "text": obj.problem.text}}
    return {"$text": obj.text}
