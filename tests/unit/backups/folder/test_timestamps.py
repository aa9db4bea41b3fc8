"""The time of a backup out of its file's name, in the spellings that scripts use."""

from datetime import UTC, datetime, timedelta, timezone
from pathlib import PurePath

import pytest

from backstay.backups.folder.timestamps import DateOrder, TimeSource, UnclearDate, dated, dated_path

CHANGED = datetime(2024, 12, 10, 18, 5, 59, tzinfo=UTC)
MOMENT = datetime(2024, 12, 10, 14, 30, 22, tzinfo=UTC)
MINUTE = MOMENT.replace(second=0)
OTHER = timezone(timedelta(hours=2))


@pytest.mark.parametrize(
    ("name", "time"),
    [
        ("etcd-backup-20241210-143022.db", MOMENT),
        ("etcd-backup-20241210-143022.db.zst.age", MOMENT),
        ("snapshot_2024-12-10T14:30:22Z.db", MOMENT),
        ("2024-12-10T14:30:22Z_etcd.zip", MOMENT),
        ("etcd-snapshot-2024-12-10_14-30-22.db.gz", MOMENT),
        ("etcd-snapshot-2024-12-10_14:30:22_UTC.db", MOMENT),
        ("etcd_20241210143022.db", MOMENT),
        ("etcd.2024.12.10.14.30.22.snap", MOMENT),
        ("backup 2024-12-10 at 14.30.22.db", MOMENT),
        ("2024-12-10-14h30m22.db", MOMENT),
        ("backup-202412101430.db", MINUTE),
        ("backup-2024-12-10-1430", MINUTE),
        ("node7-20241210T143022+0200.db", MOMENT - timedelta(hours=2)),
        ("node7-2024-12-10T14:30:22.123456-05:30.db", MOMENT + timedelta(hours=5, minutes=30)),
        ("etcd-snapshot-node1-1733841022", MOMENT),
        ("on-demand-node1-1733841022.zip", MOMENT),
        ("etcd-1733841022000.db", MOMENT),
        ("v3.5.17-etcd-20241210-143022.db", MOMENT),
        ("snapshot_2024-12-10T14%3A30%3A22Z.db", MOMENT),
        ("snapshot_2024-12-10T14\uf03a30\uf03a22Z.db", MOMENT),
        ("snapshot 2024\u201312\u201310 14\uff1a30\uff1a22.db", MOMENT),
        ("etcd 10-Dec-2024 2.30.22 PM.db", MOMENT),
        ("etcd-10dec2024-143022.db", MOMENT),
        ("etcd December 10th, 2024 14.30.22.db", MOMENT),
        ("etcd-Tue Dec 10 14:30:22 UTC 2024.db", MOMENT),
        ("10.12.2024 14-30-22 etcd - Copy (2).db", MOMENT),
        ("etcd-241210-143022.db", MOMENT),
        ("etcd 10.12.24 14-30-22.db", MOMENT),
        ("etcd 10. Dezember 2024 14.30.22.db", MOMENT),
        ("etcd 10 d\u00e9c 2024 14h30m22.db", MOMENT),
        ("etcd 2024\u5e7412\u670810\u65e5 14\u664230\u520622.db", MOMENT),
    ],
)
def test_date_and_time_are_read(name: str, time: datetime) -> None:
    assert dated(name, CHANGED) == (time, TimeSource.NAME)


def test_a_zone_holds_for_names_that_say_none() -> None:
    assert dated("etcd-20241210-143022.db", CHANGED, OTHER).time == MOMENT - timedelta(hours=2)
    assert dated("etcd-20241210-143022Z.db", CHANGED, OTHER).time == MOMENT
    assert dated("etcd-1733841022.db", CHANGED, OTHER).time == MOMENT


def test_a_date_alone_is_that_of_the_file_where_they_agree() -> None:
    assert dated("etcd-2024-12-10.db", CHANGED) == (CHANGED, TimeSource.DATE)
    assert dated("etcd-20241209.db", CHANGED) == (datetime(2024, 12, 9, tzinfo=UTC), TimeSource.DATE)


@pytest.mark.parametrize(
    "name",
    [
        "snapshot.db",
        "db",
        "etcd-3.5.17.db",
        "node-10.12.20.24.db",
        "etcd-20241399.db",
        "20241310-999999.db",
        "123456789012345678901234.db",
        "",
    ],
)
def test_a_name_that_says_nothing_leaves_the_time_of_the_file(name: str) -> None:
    assert dated(name, CHANGED) == (CHANGED, TimeSource.FILE)


@pytest.mark.parametrize(
    ("path", "time"),
    [
        ("kops/2024-12-10T14:30:22Z-000001/etcd.backup.gz", MOMENT),
        ("etcd-2024-12-10_14:30:22/snapshot.db", MOMENT),
        ("2024-12-10/14-30-22.db", MOMENT),
        ("2024-12-10/etcd-143022.db", MOMENT),
        ("2024/12/10/etcd_14-30-22.db", MOMENT),
        ("20241210-143022/etcd-2024-12-10.db", MOMENT),
    ],
)
def test_a_folder_says_the_time_where_the_file_does_not(path: str, time: datetime) -> None:
    assert dated_path(PurePath("/backup") / path, CHANGED) == (time, TimeSource.FOLDER)


def test_the_time_in_a_file_name_wins_over_that_of_its_folder() -> None:
    assert dated_path(PurePath("copied-2025-01-02/etcd-20241210-143022.db"), CHANGED) == (MOMENT, TimeSource.NAME)
    day = datetime(2024, 12, 9, tzinfo=UTC)
    assert dated_path(PurePath("copied-20250102-120000/etcd-20241209.db"), CHANGED) == (day, TimeSource.DATE)


def test_a_date_that_is_two_days_is_not_guessed_at() -> None:
    name = "etcd 03-04-2024 14-30.db"
    with pytest.raises(UnclearDate, match="2024-04-03 or 2024-03-04"):
        dated(name, CHANGED)
    assert dated(name, CHANGED, order=DateOrder.DAY).time == datetime(2024, 4, 3, 14, 30, tzinfo=UTC)
    assert dated(name, CHANGED, order=DateOrder.MONTH).time == datetime(2024, 3, 4, 14, 30, tzinfo=UTC)
    assert dated(name, datetime(2024, 3, 4, 14, 31, tzinfo=UTC)).time == datetime(2024, 3, 4, 14, 30, tzinfo=UTC)
    assert dated("etcd 13-04-2024 14-30.db", CHANGED).time == datetime(2024, 4, 13, 14, 30, tzinfo=UTC)
