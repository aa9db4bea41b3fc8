"""The expensive part of a backup: determine which records to keep, and compute the canonical database file that every
restore must reproduce.

    computing = Computing()
    saved = save(..., beside=computing.begin)   a thread builds the file while `save` verifies the snapshot
    computing.learn(saved.classification)       reuses the records that `save` has already read and hashed
    computing.of(store)                         returns the result

The result depends only on the source, so it is computed once and shared by all repositories. If the background thread
fails, `of` builds the file again and raises an error if that also fails.
"""

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple, cast

from backstay.errors import BackstayError
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.repository.points.source import Classification, Classifier
from backstay.runtime.closeable import Closing
from backstay.snapshot.canonical import CanonicalFile, build_canonical
from backstay.snapshot.opened import OpenedStore, open_file
lazy from backstay.runtime import native
lazy from backstay.snapshot import native_walk


class Computed(NamedTuple):
    """The values that are computed once from the source of a backup and then reused for every repository."""

    classification: Classification
    file: CanonicalFile


class _LeftError(Exception):
    """Raised in the background thread to abort the build when the result is no longer needed."""


class Computing(Closing):
    """A cache of the results computed from one backup source. Use it as a context manager to stop its background thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._computed: Computed | None = None
        self._classification: Classification | None = None
        self._thread: ThreadPoolExecutor | None = None
        self._building: Future[CanonicalFile] | None = None
        self._fingerprint: Fingerprint | None = None
        self._results: dict[Hashable, object] = {}
        self._is_left = False

    def close(self) -> None:
        """Stop the background thread if it is still running. Safe to call more than once."""
        self._is_left = True
        if self._thread is not None:
            self._thread.shutdown()

    def begin(self, path: Path) -> None:
        """Start building the canonical database file in the background. The snapshot at `path` must be complete, but
        does not have to be verified yet. Does nothing if the Rust extension is unavailable.
        """
        # Without the Rust extension, a background thread would only slow down the other threads.
        if native.absent is None:
            self._thread = ThreadPoolExecutor(1, thread_name_prefix="backstay-building")
            self._building = self._thread.submit(self._build, path)

    def learn(self, classification: Classification | None) -> None:
        """Store the classification of the source's records that the caller computed while reading the source, so that
        it can be reused.
        """
        self._classification = classification

    def of(self, store: OpenedStore) -> Computed:
        """Return the result of the computation for `store`, which must be the snapshot that was passed to the `begin`
        method. Raises `FormatError` if the snapshot is corrupt.
        """
        with self._lock:
            if self._computed is None:
                self._computed = compute(store, self._classification, self._built())
                self._classification = None
            return self._computed

    def fingerprint(self, store: OpenedStore) -> Fingerprint:
        """Return the fingerprint of `store`, which must be the snapshot that was passed to `begin`. Raises
        `FormatError` if it is corrupt.
        """
        with self._lock:
            if self._fingerprint is None:
                known = self._computed.classification if self._computed is not None else self._classification
                self._fingerprint = fingerprint_of(store, known.index if known is not None else None)
            return self._fingerprint

    def once[Result](self, name: Hashable, work: Callable[[], Result]) -> Result:
        """Call `work` once per `name` and return the cached result on later calls."""
        with self._lock:
            if name not in self._results:
                self._results[name] = work()
            return cast(Result, self._results[name])

    def _build(self, path: Path) -> CanonicalFile:
        with open_file(path) as store:
            return build_canonical(
                store.entries(), store.elements(), page_size=store.database.page_size, sink=self._go_on
            )

    def _go_on(self, _: list[bytes]) -> None:
        if self._is_left:
            raise _LeftError

    def _built(self) -> CanonicalFile | None:
        building, self._building = self._building, None
        try:
            return None if building is None else building.result()
        except BackstayError, OSError:
            return None


def compute(
    store: OpenedStore, classification: Classification | None = None, built: CanonicalFile | None = None
) -> Computed:
    """Determine which records of `store` to keep, and build the canonical database file that a restore must reproduce.
    Results that the caller passes may be reused.

    If etcd was compacting, the source still contains records that the compaction was about to delete. They can be
    identified only after all records have been read, so the file is then built a second time without them.
    """
    page_size = store.database.page_size
    if classification is None and native.absent is None:
        classification = native_walk.classified(store)
    if classification is None:
        classifier = Classifier(store.compact_revision)
        built = build_canonical(store.entries(), classifier.watch(store.elements()), page_size=page_size)
        classification = classifier.result()
    if classification.normalised:
        kept = (element for _, element in classification.kept(store))
        built = build_canonical(store.entries(), kept, page_size=page_size)
    elif built is None:
        built = build_canonical(store.entries(), store.elements(), page_size=page_size)
    return Computed(classification, built)
