"""Generated histories: the relation never denies a true continuation, and never accepts a fork that left a trace."""

import itertools
import random
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay.durable import LocalDisk
from backstay.formats.break_kind import BreakKind
from backstay.formats.membership import Member
from backstay.formats.recovery_record import RecoveryRecord, decode_recoveries, encode_recoveries
from backstay.history.breaks import find_break, is_accepted
from backstay.history.deletion_files import DeletionFiles
from backstay.history.deletions import find_deletion
from backstay.history.fingerprint import Fingerprint, KeyTable, fingerprint_of, is_counted, seek_counted
from backstay.history.heads import KnownState, find_heads
from backstay.history.key_loss import has_keys_back
from backstay.history.last_backups import LastBackup, LastBackups, all_last_backups
from backstay.history.mass_deletion import revision_before_deletion
from backstay.history.relation import Relation, compare
from backstay.snapshot.opened import open_file
from backstay.sources.stored import StoredSource
from backstay.text.values import MemberId
from tests.support.backups.repository_histories import step
from tests.support.backups.sample_repository import Cluster
from tests.support.harness.sampling import Sample

Take = Callable[[Cluster], Fingerprint]
GOLDEN = Path(__file__).parents[2] / "data/history"
RECOVERY = RecoveryRecord.of(["5d1c-4", "5d1c-7", "0c5b"], member="8e9e", source_revision=21, raised_to=10**9, keys=20)


@pytest.fixture
def take(tmp_path: Path) -> Take:
    numbers = itertools.count()

    def fingerprint(cluster: Cluster) -> Fingerprint:
        with open_file(cluster.file(tmp_path / f"{next(numbers)}.db")) as store:
            return fingerprint_of(store)

    return fingerprint


def filled(count: int, seed: int = 0) -> Cluster:
    cluster = Cluster()
    for number in range(count):
        cluster.put(b"/app/%04d" % number, b"%d of %d" % (number, seed))
    return cluster


def aged(cluster: Cluster, source: random.Random) -> Cluster:
    later = cluster.copy()
    for _ in range(source.randrange(40)):
        step(later, source)
    return later


def without(cluster: Cluster, count: int) -> Cluster:
    later = cluster.copy()
    for key in sorted(later.live())[:count]:
        later.delete(key)
    return later


@pytest.mark.slow
def test_a_later_state_is_ahead_however_either_side_is_compacted(take: Take, sample: Sample) -> None:
    for seed in sample(range(4000), 40):
        source = random.Random(seed)
        earlier = aged(filled(1), source)
        later = aged(earlier, source)
        if source.random() < 0.3:  # a backup that has lost its history
            earlier.compact(earlier.revision)
        expected = (Relation.SAME,) * 2 if later.revision == earlier.revision else (Relation.AHEAD, Relation.BEHIND)
        old, new = take(earlier), take(later)
        assert (compare(new, old), compare(old, new)) == expected, seed


def test_forks_have_diverged_and_strangers_are_unrelated(take: Take, sample: Sample) -> None:
    for seed in sample(range(2000), 40):
        source = random.Random(seed)
        left = aged(filled(2), source)
        right = left.copy()
        left.put(b"/app/0001", b"left")
        right.put(b"/app/0001", b"right")
        one = take(aged(left, source))
        assert compare(one, take(aged(right, source))) is Relation.DIVERGED, seed
        assert compare(one, take(filled(source.randrange(1, 90), seed=1))) is Relation.UNRELATED, seed


def test_a_difference_is_found_behind_many_equal_records(take: Take) -> None:
    left = filled(2500)
    right = left.copy()
    left.put(b"key", b"left")
    right.put(b"key", b"right")
    assert compare(take(left), take(right)) is Relation.DIVERGED


def test_without_a_witness_nothing_is_known_and_nothing_is_broken(take: Take) -> None:
    cluster = filled(1)
    cluster.put(b"/registry/namespaces/default", b"as in every cluster")
    earlier = take(cluster)
    cluster.put(b"/app/0000", b"new")
    cluster.compact(cluster.revision)
    assert compare(take(cluster), earlier) is Relation.UNKNOWN
    assert find_break(take(cluster), earlier, "5d1c-1", 0.5) is None


def test_only_a_recorded_recovery_explains_a_raised_revision(take: Take) -> None:
    source, rejected = take(filled(20)), take(filled(30))
    raised = replace(source, revision=10**9, compact_revision=10**9, raft_index=1)
    recovered = replace(raised, recoveries=(RECOVERY,))
    assert [compare(state, source) for state in (raised, recovered)] == [Relation.DIVERGED, Relation.AHEAD]
    assert find_break(recovered, rejected, "5d1c-7", 0.5) is None
    assert find_break(recovered, rejected, "5d1c-8", 0.5).kind is BreakKind.OTHER_HISTORY


@pytest.mark.parametrize(
    ("deleted", "limit", "is_break"), [(10, 0.5, False), (11, 0.5, True), (3, 0.1, True), (20, 1, False)]
)
def test_only_lasting_keys_count_as_lost(take: Take, deleted: int, limit: float, is_break: bool) -> None:
    cluster = filled(20)
    events, leased = ([b"%b/%d" % (folder, n) for n in range(50)] for folder in (b"/registry/events/a", b"/sessions"))
    cluster.write([(key, b"x") for key in events])
    cluster.write([(key, b"x") for key in leased], lease=7)
    later = without(cluster, deleted)
    later.delete(*events, *leased)
    assert bool(find_break(take(later), take(cluster), "5d1c-1", limit)) is is_break


def test_built_in_keys_do_not_hide_the_loss_of_a_small_cluster(take: Take) -> None:
    cluster = filled(20)
    cluster.write([(b"/registry/clusterroles/%d" % number, b"x") for number in range(50)])
    broken = find_break(take(without(cluster, 17)), take(cluster), "5d1c-1", 0.5)
    assert broken.kind is BreakKind.KEYS_LOST
    assert "max_key_loss" in str(broken)
    recovered = replace(take(without(cluster, 17)), recoveries=(replace(RECOVERY, keys=70),))
    assert not is_accepted(recovered, "5d1c-7", 0.5)


def test_a_deletion_in_many_steps_is_undone_from_its_beginning(tmp_path: Path) -> None:
    cluster = filled(30)
    later = without(cluster, 25)
    later.put(b"/app/after", b"x")
    with open_file(later.file(tmp_path / "later.db")) as store:
        assert revision_before_deletion(StoredSource(store), fingerprint_of(store), 5, 0.5) == cluster.revision


def test_small_steps_do_not_hide_a_held_backup_in_any_order(take: Take) -> None:
    cluster = filled(30)
    old = KnownState(fingerprint=take(filled(10)))
    held = KnownState(fingerprint=take(cluster), is_backup=True, is_before_loss=True)
    between, last = (KnownState(fingerprint=take(without(cluster, count)), is_backup=True) for count in (12, 20))
    for states in itertools.permutations([old, held, between, last]):
        assert find_heads(states, 0.5) == [last, between, held]
    held.is_before_loss = False
    assert find_heads([old, held, between, last], 0.5) == [last]


def golden_backup(take: Take) -> LastBackup:
    return LastBackup(
        id="5d1c-8",
        name="5d1c-8",
        cluster="shop",
        location="/mnt/backups",
        time=datetime(2026, 12, 27, tzinfo=UTC),
        members=(Member(MemberId(1), ("https://10.0.0.1:2380",), "cp1"),),
        state=replace(take(without(filled(5), 1)), recoveries=(RECOVERY,)),
    )


def test_the_cluster_id_of_a_backup_is_remembered(take: Take, tmp_path: Path) -> None:
    LastBackups(tmp_path, "shop", "near", LocalDisk()).add(replace(golden_backup(take), cluster_id="9c01"), None)
    ((read,),) = all_last_backups(tmp_path)
    assert read.cluster_id == "9c01"


def test_the_golden_files_are_written_and_read(take: Take, tmp_path: Path) -> None:
    backup = golden_backup(take)
    LastBackups(tmp_path, "shop", "near", LocalDisk()).add(backup, None)
    ((read,),) = all_last_backups(tmp_path)
    assert read.path.read_bytes() == (GOLDEN / "fingerprint-with-pods").read_bytes()
    read.path.write_bytes((GOLDEN / "fingerprint-with-folders").read_bytes())
    assert read.fingerprint().keys.folders == backup.state.keys.folders
    read.path.write_bytes((GOLDEN / "fingerprint-with-counts").read_bytes())
    assert read.fingerprint().counted_keys == 4
    read.path.write_bytes((GOLDEN / "fingerprint").read_bytes())
    assert read.fingerprint().counted_keys is None
    assert (read.members, compare(read.fingerprint(), backup.state)) == (backup.members, Relation.SAME)
    assert encode_recoveries([RECOVERY]) == (GOLDEN / "recoveries.json").read_bytes()
    assert decode_recoveries((GOLDEN / "recoveries.json").read_bytes()) == (RECOVERY,)
    read.path.write_bytes(read.path.read_bytes()[:-1] + b"\x03")
    assert compare(read.fingerprint(), backup.state) is Relation.UNKNOWN


def test_the_golden_deletion_is_written_and_read_and_a_damaged_one_is_missing(tmp_path: Path) -> None:
    names = (b"example.com/widgets/shop/a", b"namespaces/shop", b"pods/shop/web", b"services/specs/shop/web")
    before = KeyTable.of(((b"/registry/" + name, 2, 2, 1, 0, None) for name in names), lambda _: True)
    followed, files = (
        find_deletion("5d1c-2", before, KeyTable(), is_reported=True),
        DeletionFiles(tmp_path, LocalDisk()),
    )
    assert [group.namespace for group in followed.deletion.groups] == ["shop"] * 3
    files.write(followed)
    (file,) = tmp_path.glob("deletion-*")
    assert file.read_bytes() == (GOLDEN / "deletion").read_bytes()
    assert files.read("5d1c-2") == followed
    file.write_bytes(file.read_bytes()[:-5])
    assert files.read("5d1c-2") is None


@pytest.mark.parametrize("prefix", [b"/registry/", b"/kubernetes.io/", b"/other/"])
def test_the_search_for_a_mass_deletion_skips_no_counted_key(prefix: bytes) -> None:
    resources = [b"events", b"events.example.com/things", b"jobs", b"leases", b"minions", b"pods", b"podtemplates"]
    resources += [b"secrets", b"services/endpoints", b"services/specs"]
    keys = [b"%b%b/shop/web" % (prefix, resource) for resource in resources]
    skipped = {other for key in keys for other in keys if key <= other < seek_counted(key)}
    assert skipped == {key for key in keys if not is_counted(key, 0)}


def test_surviving_pods_do_not_hide_keys_that_are_still_missing(take: Take) -> None:
    cluster = filled(20)
    cluster.write([(b"/registry/pods/shop/%d" % number, b"x") for number in range(50)])
    later = without(cluster, 20)
    later.write([(b"/other/%d" % number, b"x") for number in range(20)])
    assert not has_keys_back(take(later), take(cluster), 0.5)
    later.write([(b"/app/%04d" % number, b"x") for number in range(20)])
    assert has_keys_back(take(later), take(cluster), 0.5)
