"""Helpers for testing maintenance: a repository with pending maintenance work, and a blob store that runs a callback on
a chosen call.
"""

from collections.abc import Callable
from datetime import timedelta
from typing import Any

from backstay.blobs.interface import BlobStore
from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, small_history

LONG = BaseRule(timedelta(days=9000), 1e9)
WORDS = ("expire", "fade")
"""The maintenance steps that consist of a single commit and do not delete anything."""


class StoreWithEvents:
    """A wrapper around the blob store `inner` that invokes `event` immediately before or after call number `at`."""

    def __init__(self, inner: BlobStore, at: int, event: Callable[[], None], *, after: bool = False) -> None:
        self._inner, self._at, self._event, self._after = inner, at, event, after
        self.calls = 0

    @property
    def location(self) -> str:
        return self._inner.location

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._inner, name)
        if name not in ("put", "get", "stat", "list", "delete"):
            return method

        def call(*arguments: Any, **options: Any) -> Any:
            self.calls += 1
            is_now = self.calls == self._at
            if is_now and not self._after:
                self._event()
            result = method(*arguments, **options)
            if name == "get":
                result = (chunk for chunk in list(result))
            if is_now and self._after:
                self._event()
            return result

        return call


def nothing() -> None:
    """Do nothing. Used as a no-op event callback."""


def ready(step: str, *, plaintext: bool = False) -> tuple[MaintainedRepository, Cluster]:
    """Return a repository in which the maintenance step `step` has work to do, along with its cluster."""
    repo, cluster = MaintainedRepository(plaintext=plaintext), small_history()
    for number in range(5):
        cluster.put(b"number", b"%d" % number)
        cluster.put(b"number", b"%d again" % number)
        cluster.put(b"other-%d" % (number % 2), b"x")
        # Compact before each backup, so that each backup contains some revisions that no other backup has.
        cluster.compact(cluster.revision - 3)
        repo.back_up(cluster, rule=LONG)
    if step in WORDS:
        return repo, cluster
    points = repo.catalogue().points
    repo.expire([points[0], points[2], points[3]])
    repo.fade([points[1]])
    if step == "merge":
        return repo, cluster
    repo.merge()
    repo.store.put("runs/" + points[0].lineage + "/state/2026/11/25/" + "0" * 16 + "-" + "0" * 64, b"an orphan")
    repo.pass_time(days=8)
    return repo, cluster
