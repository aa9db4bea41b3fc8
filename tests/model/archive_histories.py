"""Random lives of a repository with an archive, and a model of what each second and revision must restore.

    life = Life(seed, directory)
    life.step()       one random operation, then every promise of the timeline is checked

etcd and the follower are models, so that a life is the same in every run and needs no waiting. Backups, batches, keys, copies,
maintenance, the list and the restores are the real ones.
"""

import random
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.copy.transfer import copy_repository
from backstay.backups.restore.temporary_snapshot import open_private
from backstay.backups.restore.verify_archive import archive_findings
from backstay.backups.retention.mark import commit_change
from backstay.backups.retention.merge import merge
from backstay.backups.retention.sweep import sweep
from backstay.crypto.object_encryption import SALT_SIZE, ObjectClass
from backstay.crypto.signatures import SigningKey
from backstay.formats import mvcc
from backstay.repository import object_names
from backstay.repository.archive.batches import Sealing, open_batch, write_batch
from backstay.repository.archive.history import Archived
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.notes import Notes
from backstay.repository.archive.spans import ArchivedSpan, archived_spans
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.maintenance_changes import Expiry, Fade, Recall
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.selection import choose, choose_newest
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.records import StoredRecord, record_of
from backstay.repository.repository import Repository, open_repository
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.revocation import archive_loss, put_revocation
from backstay.repository.trust.update import plan_revocation
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster, SampleRepository, SetClock
from tests.support.services.memory_store import MemoryStore

Content = dict[bytes, bytes]
Item = int | tuple[str, int]
"""What the list shows: a second since 1970, or a lineage and a revision."""
KEYS = [b"a", b"b", b"c", b"d"]
JUMPS = [timedelta(seconds=3), timedelta(minutes=15), timedelta(hours=7), timedelta(days=3)]


@dataclass
class Chain:
    """The batches that the follower has written after one backup."""

    root: Manifest
    start: int
    end: int
    records: list[StoredRecord] = field(default_factory=list)
    seconds: list[tuple[int, int]] = field(default_factory=list)
    names: list[str] = field(default_factory=list)
    items: list[set[Item]] = field(default_factory=list)
    """What each batch adds to the list."""
    is_broken: bool = False


class Life:
    """One cluster, its host, and its repository. With `dated`, the first batches are named as version 0.2 named them."""

    def __init__(self, seed: int, directory: Path, *, dated: bool = False) -> None:
        self.random, self.directory, self.is_dated = random.Random(seed), directory, dated
        self.storage_clock = SetClock()
        self.place = SampleRepository(MemoryStore(self.storage_clock), seed=seed, spill=directory)
        self.place.now += timedelta(hours=12)
        self.place.archived = self._spooled
        self.spool = MemoryStore()
        self.cluster = Cluster()
        self.versions = {1: self.cluster.copy()}
        """The present history of etcd, by revision."""
        self.records: list[StoredRecord] = []
        self.contents = defaultdict[Item, list[Content]](list)
        """What etcd had in a second or at a revision. There are several if a clock was set back, or if etcd was restored."""
        self.chains: list[Chain] = []
        self.successors: dict[str, str] = {}
        self.newest: Content | None = None
        """What a restore without a time must return; None while the model does not know."""
        self.listed = set[Item]()
        self.log = [f"seed {seed}"]
        self._checked: object = None
        self.write()
        self.back_up()

    def step(self) -> None:
        """Do one random operation, and check the timeline."""
        weights: dict[Callable[[], Collection[Item] | None], int] = {
            self.write: 5, self.compact: 2, self.archive: 12, self.back_up: 4, self.back_up_slowly: 2, self.kill: 2,
            self.copy: 2, self.sweep: 3, self.merge: 2, self.expire: 2, self.recall: 1, self.rotate: 1, self.revoke: 1,
            self.lose_batch: 1, self.set_host_clock: 2, self.set_storage_clock: 2, self.restore_etcd: 1, self.upgrade: 1,
        }  # fmt: skip
        (operation,) = self.random.choices(list(weights), list(weights.values()))
        self.do(operation)

    def do(self, operation: Callable[[], Collection[Item] | None]) -> None:
        """Do `operation`, which returns what its plan allows to leave the list, and check the timeline."""
        self.log.append(operation.__name__)
        allowed = operation() or ()
        try:
            self._check(allowed)
        except (AssertionError, errors.BackstayError) as problem:
            problem.add_note(f"after: {', '.join(self.log)}")
            raise

    # etcd and the follower

    def write(self) -> None:
        for _ in range(self.random.randint(1, 2)):
            live = self.cluster.live()
            keys = self.random.sample(KEYS, self.random.randint(1, 2))
            self.cluster.write(
                [
                    (key, None if key in live and self.random.random() < 0.3 else self.random.randbytes(4))
                    for key in keys
                ]
            )
            self.records += [record_of(*element) for element in self.cluster.elements(self.cluster.revision)]
            self.versions[self.cluster.revision] = self.cluster.copy()

    def compact(self) -> None:
        lowest = max(self.cluster.compact_revision + 1, 1)
        if lowest <= self.cluster.revision:
            self.cluster.compact(self.random.randint(lowest, self.cluster.revision))

    def archive(self) -> None:
        """The follower notes one or two seconds, in which etcd may change, and stores a batch."""
        if self.chains[-1].end < self.cluster.compact_revision:
            self.back_up()
        seconds = []
        for _ in range(self.random.randint(1, 2)):
            self._pass(timedelta(seconds=1))
            if self.random.random() < 0.5:
                self.write()
            seconds.append((int(self.place.now.timestamp()), self.cluster.revision))
        self._cut(self.chains[-1], seconds)

    def kill(self) -> None:
        """Nobody follows for some seconds."""
        self._pass(timedelta(seconds=self.random.randint(2, 4)))
        self.write()

    def back_up(self) -> None:
        self._commit(self.cluster.copy(), self.place.now)

    def back_up_slowly(self) -> None:
        """Batches go on while the backup is made. The follower writes them again after the backup, unless it is killed first."""
        snapshot, taken, old = self.cluster.copy(), self.place.now, self.chains[-1]
        self.archive()
        if self.chains[-1] is not old:
            return
        newest = self.newest
        self._commit(snapshot, taken)
        if self.is_dated or self.random.random() < 0.6:
            self._cut(self.chains[-1], [pair for pair in old.seconds if pair[1] >= snapshot.revision])
        else:
            self.newest = newest

    def restore_etcd(self) -> None:
        """etcd goes back to an older revision and gets other changes. The follower notices that, and begins a new lineage."""
        revision = self.random.choice([number for number in self.versions if number < self.chains[-1].start] or [0])
        if revision:
            self.cluster = self.versions[revision].copy()
            self.versions = {number: cluster for number, cluster in self.versions.items() if number <= revision}
            self.records = [record for record in self.records if record.main <= revision]
            self._pass(timedelta(seconds=2))
            self.back_up()
            assert self.chains[-1].root.lineage != self.chains[-2].root.lineage

    def upgrade(self) -> None:
        self.is_dated = False

    # Clocks and storage

    def set_host_clock(self) -> None:
        # Version 0.2 kept no trace of the backup in a name, so its batches are found only near the time of that backup.
        jumps = JUMPS[:3] if self.is_dated else JUMPS
        self.place.now += self.random.choice(jumps) * self.random.choice([1, -1])

    def set_storage_clock(self) -> None:
        self.storage_clock.time += self.random.choice(JUMPS) * self.random.choice([1, -1])

    def copy(self) -> None:
        """The repository is copied, by `backstay copy` or file by file, and only the copy is used from now on."""
        target, source = MemoryStore(self.storage_clock), self.place.store
        self.set_storage_clock()
        if self.random.random() < 0.7:
            copy_repository(
                self.place.repository(readable=self.random.random() < 0.5), target, progress=SilentProgress()
            )
        else:
            for blob in self.random.sample(source.list(), len(source.list())):
                self.storage_clock.time += timedelta(minutes=1)
                target.put(blob.name, source.get(blob.name))
        self.place.store = target

    def lose_batch(self) -> Collection[Item]:
        stored = {blob.name for blob in self.place.store.list(object_names.RUNS)}
        found = [(chain, at) for chain in self.chains for at, name in enumerate(chain.names) if name in stored]
        if not found:
            return ()
        chain, at = self.random.choice(found)
        self.place.store.delete(chain.names[at])
        chain.is_broken, self.newest = True, None
        return set().union(*chain.items[at:])

    # Maintenance and keys

    def sweep(self) -> None:
        self._pass(timedelta(days=self.random.choice([0, 5])))
        clock = SetClock()
        clock.time = self.storage_clock.time
        repository = self.place.repository(readable=self.random.random() < 0.8)
        sweep(repository, self.place.writer, clock=clock, allow_many=True)

    def merge(self) -> None:
        place = self.place
        merge(
            place.repository(), place.writer, clock=self.storage_clock, entropy=place.entropy, spill=place.spill,
            progress=SilentProgress(),
        )  # fmt: skip

    def expire(self) -> Collection[Item]:
        """Retention marks a backup, or drops its history. Its second and the moments next to it go with it."""
        points = [point for point in self.place.catalogue().points if point.id != self.chains[-1].root.id]
        if not points:
            return ()
        point = self.random.choice(points)
        self._change(point, self.random.choice([Expiry, Expiry, Fade])((point.sequence,), "", "test", 0))
        if not self.chains[-1].names and point.id == self.chains[-2].root.id:
            self.newest = None
        return {int(point.time.timestamp()), *self._items_around({point.id})}

    def recall(self) -> None:
        if expired := self.place.catalogue().expired:
            point = self.random.choice(expired)
            self._change(point, Recall((point.sequence,), "test"))
            self.newest = self.newest if self.chains[-1].names else None

    def rotate(self) -> None:
        self._revoke({})

    def revoke(self) -> Collection[Item]:
        """The key was stolen. The thief signs batches, before and after the revocation."""
        chain, stolen = self.chains[-1], self.place.writer
        allowed: Collection[Item] = ()
        if chain.root.writer == stolen.public and self.random.random() < 0.5:
            allowed = self._revoke({chain.root.lineage: chain.root.sequence})
        else:
            self._revoke({})
        forged = record_of(
            mvcc.encode_revision(mvcc.RevisionKey(chain.end + 1, 0)), b"\x0a\x01a\x10\x02\x18\x02\x20\x01"
        )
        self._store(chain, [forged], chain.end + 1, [(int(self.place.now.timestamp()) + 10**6, chain.end + 1)], stolen)
        chain.is_broken, self.place.memory = True, None
        self.place.archived, spooled = (lambda memory, revision: None), self.place.archived
        self.back_up()
        self.place.archived = spooled
        return allowed

    def _revoke(self, since: dict[str, int]) -> set[Item]:
        """Replace the key of the host. Returns what the plan names as lost."""
        place, repository, key = self.place, self.place.repository(), SigningKey(self.place.entropy(32))
        catalogue, old = place.catalogue(), repository.trust.writer(place.writer.public)
        assert old is not None
        plan = plan_revocation(catalogue, old, since)
        lost = archive_loss(repository, catalogue, plan.writer).spans if since else ()
        successor = TrustedWriter(key.public, key.public[:8])
        put_revocation(
            repository, place.root, plan.writer, keeps_batches=not since, now=place.now, entropy=place.entropy,
            successor=successor,
        )  # fmt: skip
        place.writer = key
        return {item for span in lost for item in items_of(span)}

    def _change(self, point: Manifest, change: Expiry | Fade | Recall) -> None:
        commit_change(
            self.place.repository(), change, self.place.writer, lineage=point.lineage, cluster=point.cluster,
            since=self.place.catalogue().last_of(point.lineage), now=self.storage_clock.time,
        )  # fmt: skip

    def _items_around(self, ids: set[str]) -> set[Item]:
        chains = [chain for chain in self.chains if ids & {chain.root.id, self.successors.get(chain.root.id)}]
        return {item for chain in chains for items in chain.items for item in items}

    # Writing

    def _pass(self, time: timedelta) -> None:
        self.place.now += time
        self.storage_clock.time += time

    def _commit(self, snapshot: Cluster, taken: datetime) -> None:
        place, now = self.place, self.place.now
        place.now = taken
        point = place.back_up(snapshot)
        place.now = now
        if point.is_complete:
            self.successors[self.chains[-1].root.id] = point.manifest.id
        self.chains.append(Chain(point.manifest, snapshot.revision, snapshot.revision))
        self.contents[int(taken.timestamp())].append(snapshot.live())
        for revision in range(1, snapshot.revision + 1):
            self.contents[point.manifest.lineage, revision].append(self.versions[revision].live())
        self.newest = snapshot.live()

    def _cut(self, chain: Chain, seconds: list[tuple[int, int]]) -> None:
        end, lineage = self.cluster.revision, chain.root.lineage
        records = [record for record in self.records if record.main > chain.end]
        items: dict[Item, int] = {(lineage, number): number for number in range(chain.end, end + 1)} | dict(seconds)
        for item, revision in items.items():
            self.contents[item].append(self.versions[revision].live())
        chain.names.append(self._store(chain, records, end, seconds, self.place.writer))
        chain.items.append(set(items))
        chain.end = end
        chain.seconds += seconds
        if not chain.is_broken:
            self.listed |= items.keys()
            self.newest = self.cluster.live()

    def _store(
        self, chain: Chain, records: list[StoredRecord], end: int, seconds: list[tuple[int, int]], key: SigningKey
    ) -> str:
        place, root, salt = self.place, chain.root, self.place.entropy(SALT_SIZE)
        before = object_names.run_sha256(chain.names[-1]) if chain.names else ""
        notes = Notes(root.lineage, chain.end, end, before, root.sequence, len(records), tuple(seconds), {})
        sealing = Sealing(place.repository().id, place.epoch, key)
        with write_batch(sorted(records), notes, sealing, salt=salt, spill=place.spill) as written:
            if self.is_dated:
                name = object_names.run(root.lineage, ObjectClass.LOG, place.now, salt, written.sha256)
            else:
                name = notes.batch_name(len(chain.names) + 1, written.sha256)
            for store in (self.spool, place.store):
                store.put(name, written.content)
        return name

    def _spooled(self, memory: WriterMemory, revision: int) -> Archived | None:
        chain, repository = self.chains[-1], self.place.repository()
        if not chain.names or chain.end < revision:
            return None
        return Archived(
            [open_batch(repository, name, self.spool.stat(name).size, store=self.spool) for name in chain.names]
        )

    # The promises

    def _check(self, allowed: Collection[Item]) -> None:
        stored = (self.place.store, tuple(self.place.store.list()))
        if stored == self._checked:
            return
        self._checked, repository = stored, self.place.repository()
        points = read_catalogue(repository).require_intact().points
        timeline = Timeline(repository, points)
        listed = {item for span in archived_spans(timeline) for item in items_of(span)}
        backups = self._items_of_backups(timeline)
        lost = self.listed - listed - backups - set(allowed)
        assert not lost, f"these left the list, and no plan named them: {lost}"
        self.listed = listed
        contents: dict[tuple[str, int | None], Content] = {}
        nearby = {second + step for second in self.contents if isinstance(second, int) for step in (-1, 0, 1)}
        for item in sorted({*listed, *self.contents, *nearby}, key=str):
            # Most questions share what the list has read. Some begin anew, as a command does.
            states = list(self._states(Timeline(repository, points) if self.random.random() < 0.1 else timeline, item))
            assert bool(states) == (item in listed or item in backups), f"the list and a restore disagree about {item}"
            for state in states:
                key = (state.point.id, state.revision)
                if key not in contents:
                    contents[key] = content_of(repository, state)
                assert contents[key] in self.contents.get(item, ()), f"{item} has other content than etcd had"
        self._check_newest(repository, points)
        if not any(chain.is_broken for chain in self.chains):
            assert not archive_findings(repository, points)

    def _check_newest(self, repository: Repository, points: tuple[Manifest, ...]) -> None:
        """Without a time, the real file has the newest state, or the damage that hides it is reported."""
        (state, problem), chain = choose_newest(repository, points), self.chains[-1]
        point = open_chosen(repository, state)
        opened = open_private(
            point, self.directory, entropy=self.place.entropy, progress=SilentProgress(), revision=state.revision
        )
        with opened.store as store:
            content, revision = live_of(record_of(*element) for element in store.elements()), store.revision
        assert opened.rebuilt.keys == len(content)
        assert content in self.contents[state.point.lineage, revision]
        assert self.newest in (None, content)
        last = {blob.name for blob in self.place.store.list(object_names.RUNS)}.issuperset(chain.names[-1:])
        assert problem is not None or revision >= chain.end or not last, "an older state, without a warning"
        if not chain.is_broken and chain.seconds:
            for reader in (repository, open_repository(self.place.store, ())) if not self.is_dated else (repository,):
                end = Timeline(reader, points).archive_end()
                assert end.time is not None
                assert bool(end.problem) == (problem is not None) or reader is not repository
                assert not end.problem or any(other.is_broken for other in self.chains)
                assert (
                    int(end.time.timestamp()) == chain.seconds[-1][0] or reader is not repository or self._has_overlap()
                )

    def _has_overlap(self) -> bool:
        """Whether a clock was set back, so that an earlier second of a batch or a backup has a higher number."""
        seconds = [second for chain in self.chains for second, _ in chain.seconds]
        seconds += [int(chain.root.time.timestamp()) for chain in self.chains]
        return max(seconds) != self.chains[-1].seconds[-1][0]

    def _items_of_backups(self, timeline: Timeline) -> set[Item]:
        """The second of each backup, and the revisions of its history."""
        found = set[Item]()
        for point in timeline.points:
            facts = timeline.facts(point)
            found.add(int(point.time.timestamp()))
            found.update(
                (point.lineage, number) for number in range(max(facts.compact_revision, 1), facts.revision + 1)
            )
        return found

    def _states(self, timeline: Timeline, item: Item) -> Iterator[State]:
        """What `--at` chooses for `item`. If several histories have a revision, each backup of the lineage is asked."""
        wanted = [f"{datetime.fromtimestamp(item, UTC):%FT%T}"] if isinstance(item, int) else [f"{item[0]}@{item[1]}"]
        for at in wanted:
            try:
                yield choose(timeline.repository, timeline.points, at, now=self.place.now, timeline=timeline)
            except errors.PointNotFound as problem:
                if not isinstance(item, int) and "ambiguous" in problem.what:
                    wanted += [f"{point.id}@{item[1]}" for point in timeline.points if point.lineage == item[0]]


def items_of(span: ArchivedSpan) -> Iterator[Item]:
    """Every second and every revision of a row of the list."""
    yield from range(int(span.begin.timestamp()), int(span.end.timestamp()) + 1)
    yield from ((span.lineage, revision) for revision in range(span.start, span.last + 1))


def content_of(repository: Repository, state: State) -> Content:
    """The keys and values of a state."""
    reader = open_chosen(repository, state)
    return live_of(record for record in reader.everything() if record.main <= (state.revision or reader.facts.revision))


def live_of(records: Iterator[StoredRecord]) -> Content:
    """The keys that exist after `records`."""
    newest = {record.key: record for record in sorted(records, key=lambda record: record[1:3])}
    return {key: mvcc.decode_key_value(record.value).value for key, record in newest.items() if not record.tombstone}
