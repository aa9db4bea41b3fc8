"""Years of backups through the real `BreakCheck`, the proof, the chain, and the policy. Only the storages are in memory.

Ordinary life must raise no alarm: Pods, Jobs and custom objects come and go, hosts and repositories are away, backstay is upgraded,
nodes are replaced, old files are imported. Deleted keys are restored, all or some of them.
Hosts are also reverted with their state, reinstalled, renamed or lost; runs are killed; backups are repaired; a copy takes over; a
spare machine rehearses a recovery; the cluster gets a new name.
"""

import copy
import random
from array import array
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest

from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import Comparison, ComparisonResult, series_of
from backstay.formats.membership import Member
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.break_check import BreakCheck
from backstay.history.breaks import Break
from backstay.history.chain import Measures, before_gaps, sign_of_loss
from backstay.history.deletions import KEPT_AFTER_RESTORE, FollowedDeletion
from backstay.history.fingerprint import Fingerprint, KeyTable, key_hash
from backstay.history.holds import KeysBack
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup, LastBackups, Memory
from backstay.history.ledger import BreakHold, Compared, KnownBreaks, LastCopy, ReleaseReason
from backstay.history.proof import Releases, StoredBackup, uncompared
from backstay.policy.retention.decide import UNCOMPARED, Kept, decide
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import DAY, Count, Policy
from backstay.repository.lineage.lineage_ids import lineage_of, sequence_of
from backstay.repository.points.source import RecordIndex
from tests.support.harness.sampling import few

POLICY = Policy((), all_within=DAY, counts=(Count("daily", 7), Count("weekly", 4)))
DAYS = 2 * 365
WEEK = 7 * DAY
SET_UPS = ("one host", "three hosts", "cronjob", "no state")
RELEASES = ("0.3.0", "0.4.0", "0.5.0")
LIFETIMES = (timedelta(hours=1), DAY, 2 * DAY, 3 * DAY, WEEK, 30 * DAY)
SHOP, PODS, JOBS = b"/registry/configmaps/shop/", b"/registry/pods/shop/", b"/registry/jobs/ci/"
BARE = b"/registry/jobs/shop/"
"""Jobs without a controller, which are deleted with the namespace."""
OTHERS, BUILDS = b"/registry/secrets/default/", b"/registry/example.com/builds/ci/"
NEVER = datetime.max.replace(tzinfo=UTC)


class Key(NamedTuple):
    created: int
    ends: datetime


@dataclass
class Etcd:
    revision: int = 1
    keys: dict[bytes, Key] = field(default_factory=dict)

    def create(self, prefix: bytes, count: int, chance: random.Random, ends: datetime = NEVER) -> None:
        for _ in range(count):
            self.revision += 1
            self.keys[b"%b%d" % (prefix, chance.getrandbits(48))] = Key(self.revision, ends)

    def delete(self, prefix: bytes) -> None:
        self.revision += 1
        self.keys = {name: key for name, key in self.keys.items() if not name.startswith(prefix)}

    def expire(self, now: datetime) -> None:
        self.keys = {name: key for name, key in self.keys.items() if key.ends > now}

    def count(self, *prefixes: bytes) -> int:
        return sum(name.startswith(prefixes) for name in self.keys)

    def fingerprint(self) -> Fingerprint:
        entries = ((name, key.created, key.created, 1, 0, None) for name, key in sorted(self.keys.items()))
        return Fingerprint(revision=self.revision, keys=KeyTable.of(entries, lambda key: key.startswith(PODS)))


def as_remembered_by(release: str, state: Fingerprint) -> Fingerprint:
    """0.3.0 knew only the records, and later releases did not tell workloads from other keys."""
    if release == "0.3.0":
        zeros = array("Q", [0]) * len(state.keys.hashes)
        return Fingerprint(
            revision=state.revision,
            records=RecordIndex(mains=zeros, marks=zeros, digests=zeros, keys=state.keys.hashes),
        )
    return replace(state, keys=replace(state.keys, resources=None))


class Deletions(dict[str, FollowedDeletion]):
    """`DeletionFiles` in memory."""

    read = dict.get

    def write(self, followed: FollowedDeletion) -> None:
        self[followed.deletion.backup] = followed

    def keep_only(self, backups: Collection[str]) -> None:
        for name in self.keys() - set(backups):
            del self[name]


@dataclass
class Host(LastBackups):
    """A host whose files are in memory. It is away until it `returns`."""

    signer: str
    older: tuple[LastBackup, ...] = ()
    last: LastBackup | None = None
    pending: LastBackup | None = None
    returns: datetime | None = None
    deletions: Deletions = field(default_factory=Deletions)

    def __copy__(self) -> Host:
        return replace(self, deletions=Deletions(self.deletions))

    def read(self) -> list[LastBackup]:
        return [*self.older, self.last] if self.last else []

    def begin(self, backup: LastBackup) -> None:
        self.pending = backup

    def add(self, backup: LastBackup, continued: LastBackup | None) -> None:
        self.older = tuple(older for older in self.read() if older is not continued)[-7:]
        self.last, self.pending = backup, None

    def counts_elsewhere(self, state: Fingerprint, since: datetime) -> Iterator[KeyCount]:
        return iter(())

    def _pending(self) -> LastBackup | None:
        return self.pending


@dataclass
class Hold:
    points: set[str]
    stored: datetime
    kind: BreakKind
    is_released: bool = False
    is_quiet: bool = False
    cleared: set[str] = field(default_factory=set)
    kept_until: datetime | None = None


@dataclass
class WorldLedger:
    """The `Ledger` and the `DeletionHolds` of the world's repository, for the host with the key `signer`."""

    world: World
    signer: str
    holds_first = False

    def backups(self) -> list[StoredBackup]:
        return self.world.manifests

    def own_backups_since(self, known: Sequence[LastBackup]) -> list[StoredBackup]:
        since = sequence_of(known[0].id) if known[0].id else 0
        return [backup for backup in self.world.manifests[since:] if backup.signer == self.signer]

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        existing = (self.world.manifests[sequence_of(name) - 1] for name in self.world.existing if name != new.id)
        return max((one for one in existing if one.signer == self.signer), key=lambda one: one.time, default=None)

    def last_copies(self, found: Compared) -> list[LastCopy]:
        between = range(sequence_of(found.previous) + 1, sequence_of(found.new.id))
        own = (name for name in self.uncompared() if lineage_of(name) == lineage_of(found.previous))
        return [
            LastCopy(found.previous, False),
            *(LastCopy(name, True) for name in own if sequence_of(name) in between),
        ]

    def measures(self, backup: StoredBackup) -> Measures:
        return self.world.measures[backup.id]

    def counts_since(self, time: datetime) -> Iterator[KeyCount]:
        return (count for count in self.world.counts if time < count.time < self.world.now)

    def lineage_of(self, name: str) -> str:
        return lineage_of(name)

    def id_of(self, name: str) -> str:
        return name

    def is_new_host(self, found: Compared, name: str) -> bool:
        return not found.memory.remembered

    def known_breaks(self) -> KnownBreaks:
        return KnownBreaks(
            backups=self.world.manifests,
            ever_held={point for hold in self.world.holds for point in hold.points},
            still_held={point for hold in self.open_holds() for point in hold.backups},
        )

    def open_holds(self) -> list[BreakHold]:
        return [
            BreakHold(str(number), sorted(hold.points, key=sequence_of), hold.kind, hold.kind.is_suspicion)
            for number, hold in enumerate(self.world.holds)
            if not hold.is_released
        ]

    def accepted(self) -> set[str]:
        return {point for hold in self.world.holds if hold.is_released for point in hold.points}

    def uncompared(self) -> list[str]:
        return sorted(self.world.waiting())

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        self.world.holds.append(Hold(set(names), found.new.time, broken.kind))
        self.world.alerts += 1

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        self.world.holds[int(hold.id)].is_released = True

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        self.world.released.update(names)

    def deletion_holds(self) -> WorldLedger:
        return self

    def held_backups(self) -> dict[str, Sequence[str]]:
        return {hold.id: hold.backups for hold in self.open_holds() if hold.kind.is_deletion}

    def record(self, deletion: str, back: KeysBack, new: LastBackup) -> None:
        hold = self.world.holds[int(deletion)]
        hold.is_quiet |= bool(back.mostly)
        hold.cleared.update(back.wholly)
        if hold.cleared >= hold.points:
            hold.is_released, hold.kept_until = True, new.time + KEPT_AFTER_RESTORE


class World:
    def __init__(self, set_up: str, seed: int) -> None:
        self.set_up, self.chance = set_up, random.Random(f"{set_up} {seed}")
        self.now, self.etcd = datetime(2030, 1, 1, tzinfo=UTC), Etcd()
        self.etcd.create(SHOP, 30, self.chance)
        self.etcd.create(OTHERS, 4, self.chance)
        self.etcd.create(BARE, 2, self.chance)
        self.job_life, self.build_life = self.chance.choice(LIFETIMES), self.chance.choice(LIFETIMES)
        self.busy_until = self.repository_returns = self.now
        self.is_without_pods = False
        self.counts: list[KeyCount] = []
        """Those of all backups, also in the other repository."""
        signers = {"three hosts": "abc", "cronjob": "aaaa"}.get(set_up, "a")
        self.hosts = [Host(signer) for signer in signers]
        self.members = [Member(id=number, peer_urls=()) for number in range(len(signers))]
        self.manifests: list[StoredBackup] = []
        self.existing: dict[str, Fingerprint] = {}
        self.lost: set[str] = set()
        self.released: set[str] = set()
        self.holds: list[Hold] = []
        self.losses: dict[str, datetime] = {}
        """The last backup before each loss, and the time of the loss."""
        self.measures: dict[str, Measures] = {}
        self.deleted: list[bytes] = []
        self.owed: dict[str, set[bytes]] = {}
        """For the last backup before each deletion: its deleted keys."""
        self.newest = ""
        self.alerts = self.gone = self.turn = self.troubles = 0
        self.take_snapshot()

    # --- the product ---

    def waiting(self) -> frozenset[str]:
        accepted = {point for hold in self.holds if hold.is_released for point in hold.points}
        return uncompared(self.manifests, Releases(accepted, self.released), self.lost)

    def recall(self, host: Host) -> Memory:
        return host.recall(WorldLedger(self, host.signer).own_backups_since)

    def back_up(self, killed: str) -> None:
        self.turn += 1
        hosts = [host for host in self.hosts if host.returns is None or host.returns <= self.now]
        state = self.etcd.fingerprint()
        if not hosts:
            return
        self.counts = [*self.counts[-60:], KeyCount(self.now, state.counted_keys)]
        if self.repository_returns > self.now:
            return
        host = self.chance.choice(hosts) if self.set_up == "cronjob" else hosts[self.turn % len(hosts)]
        if self.set_up == "no state":
            host = Host(host.signer)
        self.newest = self.run(host, state, self.now, killed) or self.newest

    def run(self, host: Host, state: Fingerprint, time: datetime, killed: str = "") -> str:
        """Returns the id of the new backup, if there is one."""
        check = BreakCheck(WorldLedger(self, host.signer), host, 0.5)
        new = LastBackup(id="", name="", cluster="", location="", time=time, members=tuple(self.members), state=state)
        found = check.begin(new, seed=str(time), may_be_ahead=lambda _: False)
        if killed == "before the commit":
            return ""
        lineage = lineage_of(found.last.id if found.last else self.newest)
        if not lineage or found.has_left_history or state.recoveries:
            lineage = self.new_lineage()
        name = self.commit(lineage, host.signer, time, found.comparison, state)
        if not killed:
            check.finish(found, name, time)
        return name

    def commit(self, lineage: str, signer: str, time: datetime, found: Comparison, state: Fingerprint) -> str:
        name = f"{lineage}-{len(self.manifests) + 1}"
        self.manifests.append(StoredBackup(name, lineage, signer, time, found))
        self.existing[name], self.measures[name] = state, Measures(keys=state.counted_keys)
        return name

    def prune(self) -> None:
        waiting = self.waiting()
        held = {point for hold in self.holds if not hold.is_released for point in hold.points}
        held.update(*(hold.points for hold in self.holds if hold.kept_until and hold.kept_until > self.now))
        points = [_point(backup) for backup in self.manifests if backup.id in self.existing]
        decision = decide(points, self.now, POLICY, Kept(held=held, uncompared=waiting))
        for point in decision.drop:
            del self.existing[point.id]
        self.beyond_policy = {name for name, reasons in decision.reasons.items() if reasons == (UNCOMPARED,)}

    def gaps(self) -> list[StoredBackup]:
        """The backups that stay, because nothing was compared with them."""
        waiting = self.waiting() - {point for hold in self.holds if not hold.is_released for point in hold.points}
        return before_gaps(
            self.manifests,
            waiting,
            is_successor=lambda later, last: later.signer == last.signer,
            time_of_deleted=lambda *_: None,
        )

    def suspicious_gaps(self) -> list[StoredBackup]:
        """Those of which `status` warns."""
        return [last for last in self.gaps() if sign_of_loss(last, self.manifests, self.measures, 0.5)]

    def new_lineage(self) -> str:
        return self.chance.randbytes(8).hex()

    # --- ordinary life ---

    def work(self) -> None:
        """One day. The custom objects of a busy week outnumber all others, but fewer than half of them end on any day."""
        self.etcd.expire(self.now)
        self.etcd.create(JOBS, max(1, 60 * DAY // max(self.job_life, DAY)), self.chance, self.now + self.job_life)
        self.etcd.create(BUILDS, 12 if self.now < self.busy_until else 1, self.chance, self.now + self.build_life)
        if self.is_without_pods:
            self.etcd.delete(PODS)
        elif not self.etcd.count(PODS):
            self.etcd.create(PODS, 50, self.chance)
        self.is_without_pods = False

    def upgrade_nodes(self) -> None:
        self.etcd.delete(PODS)

    def scale_to_zero(self) -> None:
        self.is_without_pods = True

    def busy_week(self) -> None:
        self.busy_until = self.now + WEEK

    def host_away(self) -> None:
        """With one host, nobody makes backups meanwhile, so a week of changes would be one step."""
        if len(self.hosts) > 1 and not any(host.returns and host.returns > self.now for host in self.hosts):
            self.chance.choice(self.hosts).returns = self.now + WEEK

    def repository_away(self) -> None:
        self.repository_returns = self.now + WEEK

    def replace_node(self) -> None:
        """The new node has the signing key, and no state."""
        at = self.chance.randrange(len(self.hosts))
        self.hosts[at] = Host(self.hosts[at].signer)

    def import_old_file(self) -> None:
        """The cluster was much larger then."""
        old, lineage = Etcd(), self.new_lineage()
        old.create(SHOP, 300, self.chance)
        name, time = f"{lineage}-{len(self.manifests) + 1}", self.now - self.chance.uniform(2, 400) * DAY
        self.manifests.append(StoredBackup(name, lineage, self.hosts[0].signer, time, None))
        self.existing[name], self.measures[name] = old.fingerprint(), Measures(keys=300)

    def upgrade_from(self, release: str) -> None:
        """The memories stem from `release`. Each host compares once in the old way, while the nodes are upgraded too."""
        for host in self.hosts:
            if host.last is not None:
                host.last = replace(host.last, state=as_remembered_by(release, host.last.state))
        self.upgrade_nodes()

    def rehearse(self) -> None:
        """A spare machine recovers any backup, gives up all others, and makes a backup of its own."""
        source = self.chance.choice(sorted(self.existing))
        record = RecoveryRecord.of(self.existing, member="spare", source_revision=1, raised_to=10**9, keys=0)
        record = replace(record, given_up=tuple(self.existing.keys() - {source}))
        state = replace(self.existing[source], recoveries=(record,))
        self.run(Host(f"spare {self.now}"), state, self.now - DAY / 2)
        self.gone += 1

    def rename_cluster(self) -> None:
        """Each host begins a new series, and compares its first backup with its last one under the old name."""
        for host in self.hosts:
            if host.last is not None and host.pending is None and self.recall(host).forgotten is None:
                host.last = replace(host.last, series=series_of(f"renamed {self.now} {host.last.id}"), number=0)

    # --- changes of hosts ---

    def reinstall(self) -> None:
        """The host loses its state. It keeps its key, or is admitted under a new name, and then compares the newest backup."""
        at = self.chance.randrange(len(self.hosts))
        host = self.hosts[at] = Host(self.hosts[at].signer)
        self.gone += self.set_up != "no state"
        if self.set_up.endswith(("host", "hosts")) and self.chance.random() < 0.5:
            host.signer = f"renamed {self.now}"
            if self.newest in self.existing:
                state = self.existing[self.newest]
                host.last = LastBackup(
                    id=self.newest, name=self.newest, cluster="", location="", time=self.now, members=(), state=state
                )

    def lose_host(self) -> None:
        if len(self.hosts) > 1:
            self.hosts.pop(self.chance.randrange(len(self.hosts)))
            self.gone += 1

    def repair(self) -> None:
        """A backup is damaged, and comes back from the other repository."""
        originals = [
            backup for backup in self.manifests if backup.id in self.existing and not _point(backup).replaces_in
        ]
        lost = self.chance.choice(originals)
        is_compared = lost.id not in self.waiting()
        if lost.comparison.outcome is ComparisonResult.NOT_COMPARED and not is_compared:
            self.gone += 1  # in case that its writer keeps no state, and will never name it
        found = Comparison(ComparisonResult.REPLACES, lost.id)
        name = self.commit(self.new_lineage(), lost.signer, lost.time, found, self.existing.pop(lost.id))
        self.lost.add(lost.id)
        self.released.update([name] if is_compared else [])
        for hold in self.holds:
            hold.points.update([name] if lost.id in hold.points else [])

    def switch_to_copy(self) -> None:
        """An up-to-date copy takes over. The host that has made it begins a new series there."""
        host = self.hosts[0]
        if host.last is not None and host.pending is None and self.recall(host).forgotten is None:
            host.last = replace(host.last, series=series_of(f"copy {self.now}"), number=0)

    def take_snapshot(self) -> None:
        self.snapshot = copy.deepcopy(self.etcd), [copy.copy(host) for host in self.hosts], self.newest

    # --- accidents ---

    def revert_one(self) -> None:
        """Its member gets the data from the others."""
        at = self.chance.randrange(len(self.hosts))
        self.hosts[at] = copy.copy(self.snapshot[1][at])

    def revert_all(self) -> None:
        etcd, hosts, newest = self.snapshot
        if newest != self.newest:
            self.etcd, self.hosts = copy.deepcopy(etcd), [copy.copy(host) for host in hosts]
            self.etcd.create(SHOP, 1, self.chance)
            self.note_loss()

    def empty_etcd(self) -> None:
        """It counts past its old revision."""
        revision, self.etcd = self.etcd.revision, Etcd()
        self.etcd.create(SHOP, 30, self.chance)
        self.etcd.revision = revision + 1
        self.note_loss()

    def delete_namespace(self) -> None:
        """It has most of the objects, as far as every host has seen them, and comes back empty."""
        left = self.etcd.count(OTHERS, BUILDS) + 12
        seen = [self.existing[self.newest].counted_keys] if self.newest in self.existing else [0]
        if left < min(*seen, self.etcd.count(SHOP, OTHERS, BUILDS)) / 2 and self.repository_returns <= self.now:
            self.deleted = [name for name in self.etcd.keys if name.startswith((SHOP, BARE))]
            if self.newest not in self.losses:
                saved = set(self.existing[self.newest].keys.hashes)
                self.owed[self.newest] = {name for name in self.deleted if key_hash(name) in saved}
            self.etcd.delete(SHOP)
            self.etcd.delete(BARE)
            self.note_loss()

    def restore(self, share: float = 0.0) -> None:
        """After the report of a deletion, a person brings back all keys, nearly all, or half of them."""
        if not any(
            hold.kind.is_deletion and not hold.is_released and hold.points & set([*self.owed][-1:])
            for hold in self.holds
        ):
            return
        share = share or self.chance.choice((1, 0.97, 0.5))
        for name in self.chance.sample(self.deleted, int(share * len(self.deleted))):
            self.etcd.revision += 1
            self.etcd.keys.setdefault(name, Key(self.etcd.revision, NEVER))
        for backup in [backup for backup, keys in self.owed.items() if keys <= self.etcd.keys.keys()]:
            self.losses.pop(backup, None)
            del self.owed[backup]

    def fill_namespace(self) -> None:
        """Only after every host has had its turn: a deletion that as many new keys hide goes unnoticed."""
        if not self.etcd.count(SHOP) and not self.losses.keys() & self.waiting() - {
            one for hold in self.holds for one in hold.points
        }:
            self.etcd.create(SHOP, 30, self.chance)

    def note_loss(self) -> None:
        self.losses.setdefault(self.newest, self.now)

    def accept(self) -> None:
        """A person removes a hold, and so accepts the losses before its time."""
        for hold in [hold for hold in self.holds if not hold.is_released][:1]:
            hold.is_released = True
            self.losses = {name: time for name, time in self.losses.items() if time > hold.stored}

    # --- the promises ---

    def still_exists(self, name: str) -> bool:
        replacements = (
            backup.id for backup in self.manifests if backup.comparison[:2] == (ComparisonResult.REPLACES, name)
        )
        return name in self.existing or any(other in self.existing for other in replacements)

    def has_no_state(self, name: str) -> bool:
        """Whether the signer has made this backup and a later one without a memory, as a writer without state does."""
        own, *later = self.manifests[sequence_of(name) - 1 :]
        alone = [
            one
            for one in (own, *later)
            if one.signer == own.signer and one.comparison.outcome is ComparisonResult.NOT_COMPARED
        ]
        return len(alone) > 1 and alone[0] is own

    def next_day(self, event: str = "", killed: str = "") -> None:
        self.now += DAY
        if event:
            getattr(self, event)()
        self.work()
        self.back_up(killed)

    def live(self, events: list[str], days: int = DAYS) -> None:
        for day in range(days):
            event = self.chance.choice(events) if day > 3 and self.chance.random() < 0.06 else ""
            self.next_day(event, self.chance.choices(("", "before the commit", "after the commit"), (20, 1, 1))[0])
            if day % 14 == 13:
                self.prune()
                self.troubles += len(self.suspicious_gaps())
                for name in self.losses:
                    assert self.still_exists(name) or self.has_no_state(name), f"day {day}: {name} is gone"


def settled_world(set_up: str, seed: int) -> World:
    """After a month, in which every host has made backups."""
    world = World(set_up, seed)
    for _ in range(31):
        world.next_day()
    assert not world.alerts
    return world


def _point(backup: StoredBackup) -> Point:
    found = backup.comparison
    original = found.other.partition("-")[0] if found and found.outcome is ComparisonResult.REPLACES else ""
    return Point(backup.lineage, sequence_of(backup.id), "prod", backup.time, replaces_in=original)


LIFE = ["upgrade_nodes", "scale_to_zero", "busy_week", "host_away", "repository_away", "take_snapshot"]
ORDINARY = [
    "reinstall",
    "lose_host",
    "repair",
    "repair",
    "switch_to_copy",
    "take_snapshot",
    "rehearse",
    "rename_cluster",
]
ACCIDENTS = ["revert_one", "revert_all", "empty_etcd", "delete_namespace", "fill_namespace", "restore", "accept"]


@pytest.mark.parametrize("seed", few(range(60), 1))
@pytest.mark.parametrize("set_up", SET_UPS)
def test_the_last_backup_before_a_loss_that_nobody_accepted_is_never_deleted(set_up: str, seed: int) -> None:
    world = World(set_up, seed)
    world.live([*LIFE, *ORDINARY, *ACCIDENTS, *ACCIDENTS])
    if not world.alerts and set_up != "no state":  # hosts that are reverted to before their first backup see no break
        assert world.losses
        assert world.losses.keys() <= {backup.id for backup in world.gaps()}


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("seed", few(range(30), 1))
@pytest.mark.parametrize(("set_up", "release"), list(zip(SET_UPS, (*RELEASES, RELEASES[-1]), strict=True)))
def test_ordinary_life_raises_no_alarm(set_up: str, release: str, seed: int) -> None:
    world = settled_world(set_up, seed)
    world.upgrade_from(RELEASES[(RELEASES.index(release) + seed) % len(RELEASES)])
    while any(host.last is not None and host.last.state.counted_keys is None for host in world.hosts):
        world.next_day()
    world.live([*LIFE, "rehearse", "replace_node", "import_old_file"])
    assert (world.alerts, world.troubles) == (0, 0)


@pytest.mark.parametrize("seed", few(range(30), 2))
@pytest.mark.parametrize("accident", ["delete_namespace", "empty_etcd", "revert_all"])
@pytest.mark.parametrize("set_up", ["one host", "three hosts"])
def test_an_accident_is_reported_within_one_turn_of_the_hosts(set_up: str, accident: str, seed: int) -> None:
    world = settled_world(set_up, seed)
    world.etcd.create(SHOP, 100, world.chance)
    for event in ("", "", "", "take_snapshot", "", "", "", accident, *[""] * (len(world.hosts) - 1)):
        world.next_day(event)
    assert world.losses
    assert world.losses.keys() <= {point for hold in world.holds for point in hold.points}


@pytest.mark.parametrize("seed", few(range(30), 2))
def test_a_host_that_is_reverted_beside_a_sound_majority_raises_no_alarm(seed: int) -> None:
    world = settled_world("three hosts", seed)
    for event in ("take_snapshot", "", "", "", "", "revert_one", *[""] * 6):
        world.next_day(event)
        assert not world.gaps()
    assert not world.alerts
    assert any(backup.comparison.outcome is ComparisonResult.REVERTED for backup in world.manifests)


@pytest.mark.extended(after=5)
@pytest.mark.parametrize("seed", few(range(30), 2))
@pytest.mark.parametrize(("share", "is_quiet"), [(1, True), (0.97, True), (0.5, False)])
@pytest.mark.parametrize("set_up", ["one host", "three hosts"])
def test_a_restore_ends_the_warning_and_only_a_whole_one_the_hold(
    set_up: str, share: float, is_quiet: bool, seed: int
) -> None:
    world = settled_world(set_up, seed)
    world.build_life = DAYS * DAY  # a key that expires at the time of the deletion would never come back
    world.etcd.create(SHOP, 200, world.chance)
    for event in (*[""] * 35, "delete_namespace"):
        world.next_day(event)
    (hold,) = world.holds
    world.restore(share)
    world.live(["upgrade_nodes"], days=28)
    assert (hold.is_quiet, hold.is_released) == (is_quiet, share == 1)
    assert hold.points <= world.existing.keys()
    world.live(["upgrade_nodes"], days=70)
    assert hold.points.isdisjoint(world.existing) is (share == 1)


def test_the_backup_before_a_state_that_is_lost_with_etcd_stays_until_a_person_releases_it() -> None:
    world = settled_world("one host", 0)
    good, world.hosts = world.newest, [Host("a")]
    world.next_day("empty_etcd")
    world.live(LIFE, days=100)
    assert [backup.id for backup in world.gaps()] == [good]
    world.released.add(good)
    assert not world.gaps()


@pytest.mark.parametrize("seed", few(range(30), 1))
@pytest.mark.parametrize("events", [["take_snapshot"], ORDINARY], ids=["only killed runs", "hosts go"])
@pytest.mark.parametrize("set_up", SET_UPS)
def test_without_an_accident_nobody_is_alerted_and_nothing_piles_up(set_up: str, events: list[str], seed: int) -> None:
    world = World(set_up, seed)
    world.live(events)
    assert not world.alerts
    living = {backup.series for host in world.hosts for backup in (host.last, host.pending) if backup is not None}
    left = [
        name for name in world.beyond_policy if world.manifests[sequence_of(name) - 1].comparison.series not in living
    ]
    assert len(left) <= world.gone
    assert len(world.beyond_policy) <= world.gone + len(world.hosts) - 1
