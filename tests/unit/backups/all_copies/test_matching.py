"""Which copies are one backup, and which backups a word names."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from backstay.backups.all_copies.backups import BackupCopy, State, match_copies, named_backups

NIGHT = datetime(2026, 11, 25, 2, 0, 4, 123456, tzinfo=UTC)
DAY = 86400.001


def copy(name: str, seconds: float, cluster: str = "shop", **more: Any) -> BackupCopy:
    """The first letter of `name` is its place."""
    return BackupCopy(place=name[0], id=name, cluster=cluster, time=NIGHT + timedelta(seconds=seconds), **more)


@pytest.mark.parametrize(
    ("places", "backups"),
    [
        ([[copy("a1", 0), copy("a2", 2 * DAY)], [copy("b1", DAY), copy("b2", 2 * DAY)]], ["a1", "b1", "a2 b2"]),
        ([[copy("a1", 0)], [copy("b1", 0.2)]], ["a1", "b1"]),
        ([[copy("a1", 0)], [copy("b1", 0, "billing")]], ["a1", "b1"]),
        ([[copy("a1", 0), copy("a2", 0.3)], [copy("f1", 0), copy("f2", 1.3)]], ["a1 f1", "a2 f2"]),
        ([[copy("a1", DAY), copy("a2", 0)]], ["a1", "a2"]),
        ([[copy("a1", 0, state=State.MARKED), copy("a9", 0)], [copy("b1", 0)]], ["a1", "a9 b1"]),
    ],
    ids=["gaps", "same-second", "other-cluster", "file-dated-later", "clock-set-back", "repaired"],
)
def test_only_copies_of_one_snapshot_are_one_backup(places: list[list[BackupCopy]], backups: list[str]) -> None:
    assert [" ".join(one.id for one in backup.copies) for backup in match_copies(places)] == backups


@pytest.mark.parametrize(
    ("word", "named"),
    [
        ("b2", "a2"),
        ("a1", "a1"),
        ("good", "a2 a3"),
        ("latest", "a3"),
        ("latest~1", "a2"),
        ("latest~9", ""),
        ("2026-11-25", "b1"),
        ("26 Nov 02:00", "a2"),
        ("26 Nov 03:00", ""),
        ("1h", ""),
        ("2026-13-45", ""),
        ("", ""),
    ],
)
def test_a_word_never_names_merely_the_nearest_backup(word: str, named: str) -> None:
    near = [copy("a1", 0, state=State.DELETED), copy("a2", DAY), copy("a3", 2 * DAY, tags=("good",))]
    backups = match_copies([near, [copy("b1", 0), copy("b2", DAY, tags=("good",))]])
    assert [one.first.id for one in named_backups(backups, word, NIGHT + timedelta(days=3))] == named.split()
