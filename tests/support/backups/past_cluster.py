"""Builds a repository with six-hourly backups of a Kubernetes cluster whose `production` namespace was deleted before
the last three backups.

The data comes from the golden snapshot `k1.37.2-disaster`, whose few minutes of history are spread over the backups.
"""

import lzma
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.formats.mvcc import KeyValue, Record
from backstay.repository.notes.verification_results import Fact, PointFact, put_fact
from backstay.snapshot.opened import open_file
from tests.support.backups.sample_repository import Cluster, SampleRepository

SNAPSHOT = Path(__file__).resolve().parents[2] / "data/kubernetes/k1.37.2-disaster/snapshot.db.xz"
DISASTER = 2226
"""The last revision before the namespace was deleted."""
LEVELS = ("intact", "coherent", "rebuilt", "intact", "drilled")


def snapshot(path: Path) -> Path:
    """Decompress the golden snapshot to `path` and return the path."""
    path.write_bytes(lzma.decompress(SNAPSHOT.read_bytes()))
    return path


class Replay(Cluster):
    """A model cluster that replays recorded key-value records one revision at a time."""

    def __init__(self, records: Sequence[Record]) -> None:
        super().__init__()
        self._left = list(reversed(records))

    def go_to(self, revision: int) -> None:
        """Replay all writes up to `revision`."""
        while self._left and self._left[-1].revision.main <= revision:
            (main, sub, tombstone), item = self._left.pop()
            self._records[main, sub] = (tombstone, KeyValue(item.key) if tombstone else item)
            if tombstone:
                self._newest.pop(item.key, None)
            else:
                self._newest[item.key] = item
            self.revision = main


def past_cluster(
    directory: Path, *, backups: int, now: datetime | None = None, hole: bool = True, cluster: str = "prod"
) -> SampleRepository:
    """Create an unencrypted repository in `directory` whose latest backup is two hours old at `now`."""
    now = (now or datetime.now(UTC)).replace(microsecond=0)
    store = snapshot(directory / "all.db")
    with open_file(store) as opened:
        replay = Replay([each for each in opened.records() if each.revision.main > 0])
    store.unlink()
    repo = SampleRepository(LocalStore(directory), plaintext=True, spill=directory.parent)
    repo.cluster = cluster
    begin, every = now - timedelta(hours=2 + 6 * (backups - 1)), timedelta(hours=6)
    last = replay._left[0].revision.main
    facts = []
    for number in range(backups):
        late = backups - 3
        share = DISASTER * (number + 3) // (late + 3) if number < late else last
        replay.go_to(share)
        if hole and number in range(backups // 3, backups // 3 + 5) and backups > 20:
            continue
        repo.now = begin + number * every
        point = repo.back_up(replay).manifest
        level = "listed" if number == backups - 1 and backups % 2 else LEVELS[number % len(LEVELS)]
        facts.append((repo.clock.time, PointFact(point.lineage, point.sequence, level, level, 300)))
    for time, fact in facts:
        put_fact(repo.repository(), Fact(time, "etcd 3.7.3", (fact,)), repo.writer, repo.entropy)
    return repo
