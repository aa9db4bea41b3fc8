"""Years of backups on the pure rules: the comparison, the check of a host's memory, the proof, and the policy.

Hosts are reverted with their state, reinstalled, renamed or lost; runs are killed; backups are repaired; a copy takes over.
"""

from __future__ import annotations

import copy
import random
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

import pytest

from backstay.formats.comparison import Comparison, Outcome, decode_comparison, encode_comparison, series_of
from backstay.history.breaks import BreakKind, find_break, revert_break
from backstay.history.fingerprint import Fingerprint, KeyTable
from backstay.history.last_backups import LastBackup, Memory, check_memory
from backstay.history.proof import Releases, StoredBackup, before_breaks, uncompared
from backstay.policy.retention.decide import UNCOMPARED, Kept, decide
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import DAY, Count, Policy
from tests.support.sampling import few

POLICY = Policy((), all_within=DAY, counts=(Count("daily", 7), Count("weekly", 4)))
DAYS = 2 * 365
SET_UPS = ("one host", "three hosts", "cronjob", "no state")


@dataclass
class Etcd:
    """Six settings, and ten Jobs that are replaced before each backup. `keys` has the revision at which each was created."""

    revision: int = 1
    keys: dict[bytes, int] = field(default_factory=dict)

    def create(self, prefix: bytes, count: int, chance: random.Random) -> None:
        for _ in range(count):
            self.revision += 1
            self.keys[b"%b%d" % (prefix, chance.getrandbits(48))] = self.revision

    def replace_all(self, prefix: bytes, count: int, chance: random.Random) -> None:
        self.keys = {key: created for key, created in self.keys.items() if not key.startswith(prefix)}
        self.create(prefix, count, chance)

    def fingerprint(self) -> Fingerprint:
        entries = ((key, created, created, 1, 0, None) for key, created in sorted(self.keys.items()))
        return Fingerprint(revision=self.revision, keys=KeyTable.of(entries))


@dataclass
class Host:
    signer: str
    last: LastBackup | None = None
    pending: LastBackup | None = None


@dataclass
class Hold:
    points: set[str]
    stored: datetime
    is_released: bool = False


class World:
    def __init__(self, set_up: str, seed: int) -> None:
        self.set_up, self.chance = set_up, random.Random(f"{set_up} {seed}")
        self.now, self.etcd = datetime(2030, 1, 1, tzinfo=UTC), Etcd()
        self.etcd.create(b"/settings/", 6, self.chance)
        signers = {"three hosts": "abc", "cronjob": "aaaa"}.get(set_up, "a")
        self.hosts = [Host(signer) for signer in signers]
        self.manifests: list[StoredBackup] = []
        self.existing: dict[str, Fingerprint] = {}
        self.lost: set[str] = set()
        self.released: set[str] = set()
        self.holds: list[Hold] = []
        self.losses: dict[str, datetime] = {}
        """The last backup before each loss, and the time of the loss."""
        self.newest = ""
        self.alerts = self.gone = self.turn = 0
        self.take_snapshot()

    # --- the product ---

    def waiting(self) -> frozenset[str]:
        accepted = {point for hold in self.holds if hold.is_released for point in hold.points}
        return uncompared(self.manifests, Releases(accepted, self.released), self.lost)

    def recall(self, host: Host) -> Memory:
        since = _sequence(host.last.id) if host.last else 0
        own = (backup for backup in self.manifests[since:] if backup.signer == host.signer)
        memory = check_memory([host.last] if host.last else [], host.pending, own)
        if memory.interrupted is None:
            return memory
        self.finish(host, memory.interrupted, memory.later.comparison)
        return Memory([memory.interrupted])

    def back_up(self, killed: str) -> None:
        self.turn += 1
        host = self.chance.choice(self.hosts) if self.set_up == "cronjob" else self.hosts[self.turn % len(self.hosts)]
        if self.set_up == "no state":
            host = Host(host.signer)
        self.etcd.replace_all(b"/jobs/", 10, self.chance)
        memory, state = self.recall(host), self.etcd.fingerprint()
        previous, broken = "", None
        lineage = self.newest.partition("-")[0] or self.new_lineage()
        if memory.remembered:
            last = memory.remembered[-1]
            previous, broken, lineage = last.id, find_break(state, last.state, last.id), last.id.partition("-")[0]
            if broken is None or broken.kind is BreakKind.KEYS_LOST:
                state = replace(state, previous_revision=last.state.revision)
            else:
                lineage = self.new_lineage()
        if memory.forgotten is not None:
            previous = memory.forgotten.id
            broken = revert_break(state, previous, previous, 0.5)
        found = memory.comparison(previous, is_break=broken is not None, seed=str(self.now))
        host.pending = LastBackup(
            id="",
            name="",
            cluster="",
            location="",
            time=self.now,
            members=(),
            state=state,
            series=found.series,
            number=found.number,
        )
        if killed == "before the commit":
            return
        self.newest = self.commit(lineage, host.signer, self.now, found, state)
        if not killed:
            self.finish(host, replace(host.pending, id=self.newest), found)

    def commit(self, lineage: str, signer: str, time: datetime, found: Comparison, state: Fingerprint) -> str:
        name = f"{lineage}-{len(self.manifests) + 1}"
        stored = decode_comparison(encode_comparison(found, self.chance.randbytes(32)))
        self.manifests.append(StoredBackup(name, lineage, signer, time, stored))
        self.existing[name] = state
        return name

    def finish(self, host: Host, new: LastBackup, found: Comparison) -> None:
        host.last, host.pending = new, None
        if found.outcome not in (Outcome.BREAK, Outcome.REVERTED):
            return
        held = {point for hold in self.holds for point in hold.points}
        if found.other in (held if found.outcome is Outcome.REVERTED else before_breaks(self.manifests, held)):
            return
        lineage, first, last = found.other.partition("-")[0], _sequence(found.other), _sequence(new.id)
        later = {name for name in self.waiting() if name.startswith(lineage) and first < _sequence(name) < last}
        self.holds.append(Hold({found.other, *later}, new.time))
        self.alerts += 1

    def prune(self) -> None:
        waiting = self.waiting()
        held = {point for hold in self.holds if not hold.is_released for point in hold.points}
        points = [_point(backup) for backup in self.manifests if backup.id in self.existing]
        decision = decide(points, self.now, POLICY, Kept(held=held, uncompared=waiting))
        for point in decision.drop:
            del self.existing[point.id]
        self.beyond_policy = {name for name, reasons in decision.reasons.items() if reasons == (UNCOMPARED,)}

    def new_lineage(self) -> str:
        return self.chance.randbytes(8).hex()

    # --- ordinary events ---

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
                    id=self.newest, name="", cluster="", location="", time=self.now, members=(), state=state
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
        if lost.comparison.outcome is Outcome.NOT_COMPARED and not is_compared:
            self.gone += 1  # in case that its writer keeps no state, and will never name it
        found = Comparison(Outcome.REPLACES, lost.id)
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
            self.etcd.create(b"/settings/", 1, self.chance)
            self.note_loss()

    def empty_etcd(self) -> None:
        """It counts past its old revision."""
        revision, self.etcd = self.etcd.revision, Etcd()
        self.etcd.create(b"/settings/", 6, self.chance)
        self.etcd.revision = revision + 1
        self.note_loss()

    def delete_settings(self) -> None:
        """As many new keys take their place, so this is a loss only if the settings have lived through two backups."""
        created = max(revision for key, revision in self.etcd.keys.items() if key.startswith(b"/settings/"))
        if self.newest in self.existing and self.existing[self.newest].previous_revision >= created:
            self.etcd.replace_all(b"/settings/", 6, self.chance)
            self.note_loss()

    def note_loss(self) -> None:
        self.losses.setdefault(self.newest, self.now)

    def accept(self) -> None:
        """A person removes a hold, and so accepts the losses before its time."""
        for hold in [hold for hold in self.holds if not hold.is_released][:1]:
            hold.is_released = True
            self.losses = {name: time for name, time in self.losses.items() if time > hold.stored}

    # --- the promises ---

    def still_exists(self, name: str) -> bool:
        replacements = (backup.id for backup in self.manifests if backup.comparison[:2] == (Outcome.REPLACES, name))
        return name in self.existing or any(other in self.existing for other in replacements)

    def has_no_state(self, name: str) -> bool:
        """Whether the signer has made this backup and a later one without a memory, as a writer without state does."""
        own, *later = self.manifests[_sequence(name) - 1 :]
        alone = [
            one for one in (own, *later) if one.signer == own.signer and one.comparison.outcome is Outcome.NOT_COMPARED
        ]
        return len(alone) > 1 and alone[0] is own

    def live(self, events: list[str]) -> None:
        for day in range(DAYS):
            self.now += DAY
            if day > 3 and self.chance.random() < 0.04:
                getattr(self, self.chance.choice(events))()
            self.back_up(self.chance.choices(("", "before the commit", "after the commit"), (20, 1, 1))[0])
            if day % 14 == 13:
                self.prune()
                for name in self.losses:
                    assert self.still_exists(name) or self.has_no_state(name), f"day {day}: {name} is gone"


def _sequence(name: str) -> int:
    return int(name.partition("-")[2])


def _point(backup: StoredBackup) -> Point:
    found = backup.comparison
    original = found.other.partition("-")[0] if found.outcome is Outcome.REPLACES else ""
    return Point(backup.lineage, _sequence(backup.id), "prod", backup.time, replaces_in=original)


ORDINARY = ["reinstall", "lose_host", "repair", "repair", "switch_to_copy", "take_snapshot"]
ACCIDENTS = ["revert_one", "revert_all", "empty_etcd", "delete_settings", "accept"]


@pytest.mark.parametrize("seed", few(range(60), 1))
@pytest.mark.parametrize("set_up", SET_UPS)
def test_the_last_backup_before_a_loss_that_nobody_accepted_is_never_deleted(set_up: str, seed: int) -> None:
    world = World(set_up, seed)
    world.live([*ORDINARY, *ACCIDENTS, *ACCIDENTS])
    assert world.alerts or set_up == "no state"


@pytest.mark.parametrize("seed", few(range(30), 1))
@pytest.mark.parametrize("events", [["take_snapshot"], ORDINARY], ids=["only killed runs", "hosts go"])
@pytest.mark.parametrize("set_up", SET_UPS)
def test_without_an_accident_nobody_is_alerted_and_nothing_piles_up(set_up: str, events: list[str], seed: int) -> None:
    world = World(set_up, seed)
    world.live(events)
    assert not world.alerts
    living = {backup.series for host in world.hosts for backup in (host.last, host.pending) if backup is not None}
    left = [
        name for name in world.beyond_policy if world.manifests[_sequence(name) - 1].comparison.series not in living
    ]
    assert len(left) <= world.gone
    assert len(world.beyond_policy) <= world.gone + len(world.hosts) - 1
