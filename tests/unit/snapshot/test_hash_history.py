"""Which members stored hashes blame, and when a member must compute a fresh one."""

import json
import shutil
from pathlib import Path

import pytest

from backstay.etcd.messages.results import HashKV
from backstay.etcd.stored_hashes import Agreement, compare_hashes
from backstay.formats.hashkv import stores_hashes
from backstay.snapshot.hash_history import HashHistory, HashHistoryFile, read_differences
from backstay.text.typed_json import to_json
from backstay.text.values import ClusterId, MemberId, Revision, hex_id

GOLDEN = Path(__file__).parents[2] / "data" / "hash_history.json"
HOUR = 3600.0
ONE, TWO, THREE = MemberId(0xA1), MemberId(0xB2), MemberId(0xC3)
CLUSTER = ClusterId(0xC1)


def agreed(revision: int) -> Agreement:
    return Agreement(revision, same=frozenset({ONE, TWO, THREE}))


def differed(revision: int) -> Agreement:
    return Agreement(revision, same=frozenset({TWO, THREE}), different=frozenset({ONE}))


@pytest.mark.parametrize(
    ("answers", "same", "different"),
    [
        ([], [], []),
        ([(7, 5)], [], []),
        ([(7, 5), (7, 5), (7, 5)], [0, 1, 2], []),
        ([(8, 5), (7, 5), (7, 5)], [1, 2], [0]),
        ([(8, 5), (7, 5)], [], [0, 1]),
        ([(9, 5), (8, 5), (7, 5)], [], [0, 1, 2]),
        ([(8, 5), (8, 5), (7, 5), (7, 5)], [], [0, 1, 2, 3]),
        ([(8, 4), (7, 5), (7, 5)], [1, 2], []),
        ([(8, 4), (7, 5)], [], []),
    ],
)
def test_only_hashes_after_the_same_compaction_are_compared(
    answers: list[tuple[int, int]], same: list[int], different: list[int]
) -> None:
    hashes = {
        MemberId(number): HashKV(value, Revision(compacted), Revision(9), Revision(9))
        for number, (value, compacted) in enumerate(answers)
    }
    agreement = compare_hashes(9, hashes)
    assert (sorted(agreement.same), sorted(agreement.different)) == (same, different)


def test_only_releases_with_reliable_hashes_are_asked() -> None:
    versions = ["3.4.37", "3.5.4", "3.5.9", "3.5.10", "3.6.0", "3.7.0-rc.1", ""]
    assert list(filter(stores_hashes, versions)) == ["3.5.10", "3.6.0", "3.7.0-rc.1"]


@pytest.mark.parametrize(
    ("seen", "earlier"),
    [([-1], None), ([-1, 5], None), ([5, 5], None), ([5, 9, 9], 5), ([5, 9, 12], 9), ([5, 9, 3], None)],
)
def test_the_compaction_before_the_last_is_the_one_seen_before(seen: list[int], earlier: int | None) -> None:
    history = HashHistory()
    for revision in seen:
        history = history.with_compaction(revision)
    assert history.compaction_before(seen[-1]) == earlier


@pytest.mark.parametrize(("hours", "is_due"), [(-1, True), (0, False), (19, False), (23, True)])
def test_a_member_is_due_once_a_day(hours: int, is_due: bool) -> None:
    assert HashHistory().is_due(ONE, hours * HOUR)
    assert HashHistory().with_stored_hashes(agreed(5), 0, 5).is_due(ONE, hours * HOUR) == is_due


def test_the_hash_of_an_old_compaction_does_not_put_off_the_next_comparison() -> None:
    history = HashHistory().with_fresh_hashes(agreed(90), 0).with_stored_hashes(agreed(5), 23 * HOUR, 5)
    assert history.is_due(ONE, 24 * HOUR)
    assert not history.with_stored_hashes(agreed(91), 23 * HOUR, 91).is_due(ONE, 24 * HOUR)


@pytest.mark.parametrize(("lag_hours", "is_due"), [(1, False), (72, True)])
def test_compactions_that_lag_by_days_do_not_put_off_the_fresh_hash(lag_hours: int, is_due: bool) -> None:
    """The cluster makes one revision an hour, and is compacted every hour."""
    history = HashHistory()
    for hour in range(100, 124):
        history = history.with_stored_hashes(agreed(hour - lag_hours), hour * HOUR, hour)
    assert history.is_due(ONE, 124 * HOUR) == is_due


def test_a_member_differs_until_newer_evidence_clears_it() -> None:
    history = HashHistory().with_fresh_hashes(agreed(90), 0).with_stored_hashes(differed(80), 1, 80)
    assert history.with_stored_hashes(agreed(70), 2, 70).is_due(ONE, 3)
    assert not history.with_stored_hashes(agreed(85), 2, 85).is_due(ONE, 3)
    assert not history.with_fresh_hashes(agreed(10), 2).is_due(ONE, 3), "as after a restore"


def test_two_commands_keep_each_others_comparisons(tmp_path: Path) -> None:
    backup = HashHistoryFile(tmp_path, CLUSTER)
    HashHistoryFile(tmp_path, CLUSTER).update(lambda history: history.with_stored_hashes(differed(5), 7, 5))
    backup.update(lambda history: history.with_compaction(9))
    assert read_differences(tmp_path) == {hex_id(ONE): 7}


def test_a_state_directory_that_cannot_be_written_fails_nothing(tmp_path: Path) -> None:
    (tmp_path / "hashes").touch()
    file = HashHistoryFile(tmp_path, CLUSTER)
    file.update(lambda history: history.with_compaction(9))
    assert file.history.compactions == (9,)


def test_the_documented_file_opens(tmp_path: Path) -> None:
    (tmp_path / "hashes").mkdir()
    shutil.copy(GOLDEN, tmp_path / "hashes" / hex_id(CLUSTER))
    history = HashHistoryFile(tmp_path, CLUSTER).history
    assert json.loads(json.dumps(to_json(history))) == json.loads(GOLDEN.read_text())
    assert read_differences(tmp_path) == {"8e9e05c52164694d": 1799000000.0}
