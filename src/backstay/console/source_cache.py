"""A cache of open data sources for the console. The three most recently used states stay open, each with its key index.

Only one request can read a state at a time. Other requests for the same state wait, while requests for other states
proceed.
"""

import itertools
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.key_index import Folder, Index
from backstay.console.site import Dataset, Site
from backstay.console.text_format import read_stamp
from backstay.formats.mvcc import KeyValue
from backstay.kube.categories import Category, category_of
from backstay.kube.objects import Objects
from backstay.kube.printers.columns import text
from backstay.kube.redaction import redact
from backstay.kube.resources import SPECIAL
from backstay.kube.values import Identity, KubernetesObject
from backstay.runtime import file_status
from backstay.sources.live import LiveSource
from backstay.sources.selection import Selection
from backstay.sources.stored import StoredSource

KEPT = 3
REMEMBERED = 8
LIVE_SECONDS = 10.0
"""The minimum interval between reloads of a frequently changing source that has many keys."""
_FEW_KEYS = 10_000
_LEASES = "leases.coordination.k8s.io"
NOBODY = Identity("", "", "", "", "", "")
type _Name = tuple[str, str, str, int]
"""A cache key: dataset name, source, `at` value and revision."""


class Group(NamedTuple):
    """The objects of one kind in one namespace.

    `identity` holds the kind and namespace, with an empty object name. If the keys are not Kubernetes objects, all of
    its fields are empty.
    """

    identity: Identity
    category: Category
    folder: Folder


class State:
    """An open view of a data source's objects at one revision."""

    def __init__(self, objects: Objects, opened: ExitStack, opened_at: float, *, show_secrets: bool) -> None:
        self.objects = objects
        self.lock = threading.RLock()
        self.users = 0
        """The number of requests that are reading or waiting for this state."""
        self.is_retired = False
        """Whether this entry has been evicted from the cache. If so, the last request that uses the entry must close it."""
        self.opened_at = opened_at
        self.file: tuple[int, ...] = ()
        """The inode, size and modification time of the opened file; empty for other sources."""
        self.version = 0
        """A number that identifies this opening of a file or running etcd, and changes when the source is reopened. It
        is always 0 for a repository, because backups are immutable.
        """
        self.show_secrets = show_secrets
        self._opened = opened

    @cached_property
    def index(self) -> Index:
        """The index of all key names and sizes."""
        source, at = self.objects.source, self.objects.settings.at
        return Index(source.key_fields(at) if isinstance(source, StoredSource) else source.keys(Selection(), at))

    @cached_property
    def key_count(self) -> int:
        """The number of keys. For a running etcd, the keys are counted on the server without being transferred."""
        if self.live is None or "index" in vars(self):
            return len(self.index)
        return self.live.count(Selection(), self.objects.settings.at, sizes=False).keys

    @cached_property
    def groups(self) -> Sequence[Group]:
        """The directories in the key index, each with the kind and namespace of its objects."""
        objects, index = self.objects, self.index
        custom = {resource.group_resource for resource in objects.resources.custom}
        found = []
        for folder in index.folders:
            identity = objects.layout.identify(index.key(folder.first)) or NOBODY
            category = category_of(identity, is_custom=identity.group_resource in custom)
            found.append(Group(identity._replace(name=""), category, folder))
        return found

    @cached_property
    def object_groups(self) -> Sequence[Group]:
        """The groups of objects that an API server would list, ordered by category: workloads, Services, configuration
        and so on.
        """
        found = (group for group in self.groups if group.identity.resource and group.identity.resource not in SPECIAL)
        order = list(Category)
        return sorted(found, key=lambda group: order.index(group.category))

    def identity(self, row: int) -> Identity:
        """Return the kind, namespace and name for an index row, or `NOBODY` if the key is not a Kubernetes object."""
        return self.objects.layout.identify(self.index.key(row)) or NOBODY

    @cached_property
    def time(self) -> datetime | None:
        """The approximate time of this revision, taken from the most recently written Lease. None if there are no Leases."""
        leases = [group.folder for group in self.groups if group.identity.group_resource == _LEASES]
        newest = max(self.index.rows(leases), key=self.index.revisions.__getitem__, default=None)
        found = () if newest is None else self.read([self.index.key(newest)])
        return next((read_stamp(text(obj.json, "spec", "renewTime")) for obj in found), None)

    @property
    def live(self) -> LiveSource | None:
        """The source if it is a running etcd, otherwise None."""
        return self.objects.source if isinstance(self.objects.source, LiveSource) else None

    @property
    def is_small(self) -> bool:
        """Whether the source is known to be small enough to be reopened without a noticeable delay."""
        return ("key_count" in vars(self) or "index" in vars(self)) and self.key_count <= _FEW_KEYS

    @property
    def has_objects(self) -> bool:
        """Whether the source contains any Kubernetes objects. This can usually be determined from a sample of keys,
        without building the index.
        """
        if "index" not in vars(self) and self.objects.has_sampled_objects:
            return True
        return any(group.identity.resource for group in self.groups)

    def read(self, keys: Sequence[bytes]) -> Iterator[KubernetesObject]:
        """Decode and yield only the objects stored under `keys`, which must be sorted. Secret values are redacted
        unless `show_secrets` is set.
        """
        return (self.shown(self.objects.decode(item)) for item in self.items(keys))

    def items(self, keys: Sequence[bytes]) -> Iterator[KeyValue]:
        """Return the key-value records for `keys`, which must be sorted."""
        return self.objects.source.items_of(keys, self.objects.settings.at)

    def shown(self, obj: KubernetesObject) -> KubernetesObject:
        """Return the object for display, with Secret values redacted unless `show_secrets` is set."""
        return obj if self.show_secrets else redact(obj)

    def close(self) -> None:
        with suppress(errors.BackstayError):  # Closing raises an error if the file was modified while it was open.
            self._opened.close()


class StateCache:
    """An LRU cache of the states that the console has opened."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._states: OrderedDict[_Name, State] = OrderedDict()
        self._opening: dict[_Name, threading.Lock] = {}
        self._lock = threading.Lock()
        self._versions = itertools.count(1)
        self._remembered: OrderedDict[tuple[str | int, ...], Any] = OrderedDict()

    def remembered[Result](self, name: tuple[str | int, ...], compute: Callable[[], Result]) -> Result:
        """Return the cached result for `name`, calling `compute` on a cache miss. The `REMEMBERED` most recently used
        results are kept.
        """
        with self._lock:
            if name in self._remembered:
                self._remembered.move_to_end(name)
                found: Result = self._remembered[name]
                return found
        found = compute()
        with self._lock:
            self._remembered[name] = found
            while len(self._remembered) > REMEMBERED:
                self._remembered.popitem(last=False)
        return found

    @contextmanager
    def state(self, dataset: Dataset, at: str = "", revision: int = 0) -> Iterator[State]:
        """Open and lock a state of a dataset for one request. Errors from opening the source are propagated."""
        name = dataset.name, dataset.source_of(at), at, revision
        with self._lock:
            opening = self._opening.setdefault(name, threading.Lock())
        with opening:  # Concurrent requests wait here so that the same source is not opened twice.
            state = self._taken(name)
            if state is None or self._is_outdated(state, dataset, revision):
                if state is not None:
                    self._put_back(state)
                state = self._open(name, dataset)
        try:
            with state.lock:
                yield state
        except errors.BackstayError as problem:
            # Evict the state so that the next request reopens the storage with current credentials.
            if errors.is_refusal(problem):
                self._retire(name)
            raise
        finally:
            self._put_back(state)

    def close(self) -> None:
        """Evict all states. States that are still in use are closed when their last request finishes."""
        with self._lock:
            names = list(self._states)
        for name in names:
            self._retire(name)

    def _is_outdated(self, state: State, dataset: Dataset, revision: int) -> bool:
        """Check whether a cached source must be reopened because its data may have changed.

        A file is reopened when it has been modified. The latest state of a running etcd is reopened when there is a new
        revision, or after `LIVE_SECONDS`. A large source of either type stays cached for at least `LIVE_SECONDS`.
        """
        age = self._site.clock.monotonic() - state.opened_at
        if dataset.is_repository or (dataset.is_live and revision) or not (state.is_small or age > LIVE_SECONDS):
            return False
        if dataset.is_live:
            return age > LIVE_SECONDS or state.objects.source.revision != state.objects.revision
        return _file_of(dataset) not in ((), state.file)

    def _taken(self, name: _Name) -> State | None:
        with self._lock:
            state = self._states.get(name)
            if state is not None:
                self._states.move_to_end(name)
                state.users += 1
            return state

    def _put_back(self, state: State) -> None:
        with self._lock:
            state.users -= 1
            is_last = state.is_retired and not state.users
        if is_last:
            state.close()

    def _retire(self, name: _Name) -> None:
        with self._lock:
            state = self._states.pop(name, None)
            self._opening.pop(name, None)
            if state is None:
                return
            state.is_retired = True
            is_unused = not state.users
        if is_unused:
            state.close()

    def _open(self, name: _Name, dataset: Dataset) -> State:
        _, _, at, revision = name
        file = _file_of(dataset)
        with ExitStack() as opened:
            objects = opened.enter_context(self._site.objects(dataset, at, revision))
            if dataset.is_live and not revision:
                # Pin the revision so that a list and its details stay consistent while etcd keeps changing.
                objects = objects.at(objects.revision)
            now = self._site.clock.monotonic()
            state = State(objects, opened.pop_all(), now, show_secrets=self._site.show_secrets)
        state.users, state.file = 1, file
        state.version = 0 if dataset.is_repository else next(self._versions)
        self._retire(name)
        with self._lock:
            self._states[name] = state
            surplus = list(self._states)[:-KEPT]
        for entry in surplus:
            self._retire(entry)
        return state


def _file_of(dataset: Dataset) -> tuple[int, ...]:
    """Return the inode, size and modification time of a snapshot file or a data directory's database, to detect when
    the file is modified or replaced.
    """
    if dataset.is_repository or dataset.is_live:
        return ()
    path = Path(dataset.source)
    try:
        found = (path / "member" / "snap" / "db" if file_status.is_dir(path) else path).stat()
    except OSError:
        return ()
    return found.st_ino, found.st_size, found.st_mtime_ns
