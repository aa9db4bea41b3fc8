"""Every accident leads to the same findings and holds in a repository and among plain files."""

import re
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.history.last_backups import LastBackups
from backstay.text.times import day_text
from tests.support.backups.both_places import BREAK, NOT_BACK, UNCOMPARED, BothPlaces, Seen, both_places


@pytest.fixture
def places(tmp_path: Path) -> Iterator[BothPlaces]:
    """The disk `old` has 20 keys, and `good` has 25. The first night has saved the latter."""
    with both_places(tmp_path) as places:
        places.copy_disk("old")
        places.put(range(20, 25))
        places.copy_disk("good")
        places.night()
        yield places


def without_room() -> AbstractContextManager[object]:
    return mock.patch.object(LastBackups, "begin", side_effect=errors.TargetFull("the rest is etcd's"))


@pytest.mark.extended
@pytest.mark.parametrize("disk", [None, "old"])
def test_a_lost_disk_is_a_break_until_a_person_accepts_it(places: BothPlaces, disk: str | None) -> None:
    places.start_on(disk)
    for _ in range(2):
        places.night()
        places.expect(BREAK, held=[1])
    places.accept()
    places.night()
    places.expect()


@pytest.mark.extended
@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("disk", [None, "old"])
def test_a_break_ends_when_the_disk_is_back(places: BothPlaces, disk: str | None, is_compacted: bool) -> None:
    places.start_on(disk)
    places.night()
    places.start_on("good")
    places.put([24, 25])
    if is_compacted:
        places.compact()
    places.night()
    places.expect()
    places.start_on(disk)
    places.night()
    places.expect(BREAK, held=[3])


@pytest.mark.extended
def test_a_break_ends_although_the_last_saved_value_is_overwritten_and_compacted(places: BothPlaces) -> None:
    places.put([0])
    places.copy_disk("newest")
    places.night()
    places.start_on("old")
    places.night()
    places.start_on("newest")
    places.put([0])
    places.compact()
    places.night()
    places.expect()


def test_the_writes_on_a_wrong_disk_are_held_when_the_right_one_is_back(places: BothPlaces) -> None:
    places.start_on("old")
    places.put([100])
    places.night()
    places.start_on("good")
    places.night()
    places.expect(BREAK, held=[2])


def test_a_break_stays_if_an_older_disk_comes_back(places: BothPlaces) -> None:
    places.start_on(None)
    places.night()
    places.start_on("old")
    places.put([0] * 10)
    places.compact()
    places.night()
    places.expect(BREAK, held=[1])


def test_a_break_stays_when_an_older_disk_has_passed_and_compacted_the_lost_revisions(places: BothPlaces) -> None:
    """Then the lost keys look as if somebody had deleted them."""
    places.start_on("old")
    places.night()
    places.put([0] * 10)
    places.compact()
    places.night()
    places.expect(BREAK, held=[1])


def test_a_break_stays_when_an_older_disk_has_overwritten_and_compacted_the_lost_values(places: BothPlaces) -> None:
    places.put([0])
    places.night()
    places.start_on("good")
    places.night()
    places.put([0] * 10)
    places.compact()
    places.night()
    places.expect(BREAK, held=[2])


def test_a_break_stays_if_the_disk_is_back_without_most_keys(places: BothPlaces) -> None:
    places.start_on(None)
    places.night()
    places.start_on("good")
    places.delete(range(20))
    places.night()
    places.expect(BREAK, held=[1])


def test_a_break_stays_until_the_host_can_remember_that_the_disk_is_back(places: BothPlaces) -> None:
    places.start_on("old")
    places.night()
    places.start_on("good")
    with without_room():
        places.night()
    places.expect(BREAK, held=[1])
    places.night()
    places.expect()


@pytest.mark.extended
def test_a_deletion_ends_with_its_own_keys_and_not_with_new_ones(places: BothPlaces) -> None:
    places.delete(range(20))
    places.night()
    places.put(range(100, 120))
    places.night()
    places.expect(BREAK, held=[1])
    places.put(range(19))
    places.night()
    places.expect(NOT_BACK, held=[1])
    places.put([19])
    places.night()
    places.expect(held=[1])
    places.hosts.wait(days=30)
    places.night()
    places.expect()


def test_a_reverted_host_holds_the_backup_that_it_has_forgotten(places: BothPlaces) -> None:
    with places.reverted():
        places.put([25])
        places.night()
    places.start_on("good")
    places.expect(BREAK)
    for _ in range(2):
        places.night()
        places.expect(BREAK, held=[2])


def test_a_recovery_ends_a_break_and_its_rollback_holds_the_backup_again(places: BothPlaces) -> None:
    places.start_on(None)
    places.night()
    places.recover("old")
    places.night()
    places.expect()
    places.recoveries.clear()
    places.start_on(None)
    places.night()
    places.expect(BREAK, held=[1, 3])


def test_a_second_loss_is_dated_by_the_backup_before_it_and_not_by_that_before_the_first(places: BothPlaces) -> None:
    places.start_on(None)
    places.night()
    places.recover("old")
    places.night()
    day = day_text(places.hosts.now(), places.hosts.now())
    places.recoveries.clear()
    places.start_on(None)
    places.night()
    said = " ".join(places.hosts.type("status").out.split())
    assert re.findall(r"The backup from (\d+ \w+) [\d: ]+ UTC contains the data", said) == [day]
    assert "cluster-name-shared" not in said


def test_a_recovery_on_a_spare_machine_ends_no_break(places: BothPlaces) -> None:
    places.start_on(None)
    places.night()
    places.admit("spare")
    places.recover("good")
    places.night("spare")
    places.expect(BREAK, held=[1])


def test_a_copy_of_the_disk_on_a_spare_machine_ends_no_break(places: BothPlaces) -> None:
    places.admit("spare")
    places.start_on(None)
    places.night()
    places.start_on("good")
    for _ in range(2):
        places.night("spare")
    places.expect(BREAK, held=[1])


def test_only_a_person_ends_the_hold_of_a_person(places: BothPlaces) -> None:
    places.hosts.must("hold", "add", "near", "--reason", "audit")
    (record,) = places.root.glob("files/*.json")
    record.with_suffix(".hold").write_text("audit\n")
    places.night()
    places.recover("old")
    places.night()
    assert places.held("near") == places.held("files") == {1}


@pytest.mark.extended
def test_a_second_host_does_not_report_an_accepted_break_again(places: BothPlaces) -> None:
    places.admit("cp2")
    places.night("cp2")
    places.start_on(None)
    places.night()
    places.expect(BREAK, held=[1, 2])
    places.accept()
    places.night("cp2")
    places.expect()


@pytest.mark.extended
def test_a_break_of_two_hosts_ends_when_each_has_found_its_data(places: BothPlaces) -> None:
    places.admit("cp2")
    places.put([25])
    places.copy_disk("newest")
    places.night("cp2")
    places.start_on(None)
    places.night()
    places.start_on("good")
    places.night()
    assert all(seen.findings == {BREAK} and 2 in seen.held for seen in places.seen().values())
    places.start_on("newest")
    places.night("cp2")
    places.expect()


@pytest.mark.extended
def test_a_hold_that_the_storage_refuses_is_stored_by_the_next_backup(places: BothPlaces) -> None:
    put = LocalStore.put

    def refuse_holds(store: LocalStore, name: str, *content: object, **options: object) -> int:
        if "hold" in name:
            raise errors.StorageDenied("no holds tonight")
        return put(store, name, *content, **options)

    places.start_on(None)
    with mock.patch.object(LocalStore, "put", refuse_holds):
        places.night()
    places.night()
    assert all(seen.findings == {BREAK} and 1 in seen.held for seen in places.seen().values())


def test_keys_that_only_an_unremembered_backup_has_are_missed(places: BothPlaces) -> None:
    places.put(range(100, 140))
    with without_room():
        places.night()
    places.delete(range(100, 140))
    places.night()
    places.expect(BREAK, held=[2])


def test_a_host_that_keeps_no_memory_holds_the_backup_before_a_deletion(places: BothPlaces) -> None:
    places.lose_fingerprints()
    places.delete(range(20))
    places.night()
    places.expect(BREAK, held=[1])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("limit", "deleted", "findings"),
    [(50, 20, [UNCOMPARED]), (90, 20, []), (10, 5, [UNCOMPARED])],
)
def test_max_key_loss_counts_after_a_host_has_lost_its_fingerprints(
    places: BothPlaces, limit: int, deleted: int, findings: list[str]
) -> None:
    places.hosts.configure(f'max_key_loss = "{limit}%"')
    places.night()
    places.lose_fingerprints()
    places.delete(range(deleted))
    places.night()
    places.expect(*findings)
    for command in (["run", "--now"], ["backup", "near"], ["status", "near"], ["status", places.root / "files"]):
        said = places.hosts.type(*command)
        assert said.status == (3 if findings else 0), said


def test_the_backup_stays_if_fingerprints_and_disk_are_lost_together(places: BothPlaces) -> None:
    """The places differ: the revision beside a plain file proves the break, and that in a manifest is encrypted."""
    places.night()
    places.lose_fingerprints()
    places.start_on(None)
    places.night()
    assert places.seen() == {"near": Seen({UNCOMPARED}, set()), "files": Seen({BREAK}, {2})}


def test_a_new_name_of_the_cluster_hides_no_break(places: BothPlaces) -> None:
    config = places.hosts.config
    config.write_text(config.read_text().replace("clusters.etcd", "clusters.shop"))
    places.start_on(None)
    places.night()
    places.expect(BREAK, held=[1])
