"""The repository of the page about retention: two points a day for five days, and the host that made them."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from backstay.backups.create.host_state import WriterState
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk
from backstay.repository.points.incremental import BaseRule
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import small_history

POINTS = 10


def two_a_day(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """`/srv/backups`, its operator's key, and the state of the host that backs up."""
    _place(root, marked=False)
    yield


def two_a_day_marked(root: Path, patch: pytest.MonkeyPatch) -> Iterator[None]:
    """The same after two points were marked."""
    _place(root, marked=True)
    yield


def _place(root: Path, *, marked: bool) -> None:
    for name in ("srv/backups", "etc/backstay", "var/lib/backstay"):
        (root / name).mkdir(parents=True)
    repo = MaintainedRepository(spill=root, store=LocalStore(root / "srv/backups"))
    cluster = small_history()
    # The last point is of 00:01. In the first minutes of a day that is the day before, for no point may be of the future.
    last = (datetime.now(UTC) - timedelta(minutes=5)).replace(hour=0, minute=1, second=0, microsecond=0)
    for number in range(POINTS):
        repo.now = last - timedelta(hours=12) * (POINTS - 1 - number)
        cluster.put(b"number", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(days=30)))
    repository = repo.repository()
    state = WriterState(root / "var/lib/backstay", repository.id, LocalDisk())
    state.found(repo.writer, repository.description.root)
    (root / "etc/backstay/operator.key").write_text(f"{repo.operator.secret}\n")
    if marked:
        repo.now = datetime.now(UTC)
        repo.expire(repo.catalogue().points[1:3])
