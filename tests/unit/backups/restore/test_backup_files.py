"""Snapshots are found by what they are, whatever their names and folders."""

import gzip
from pathlib import Path

import pytest

from backstay.backups.restore import backup_files
from backstay.host import LocalHost
from tests.support.samples import golden

SNAPSHOTS = "var/lib/rancher/k3s/server/db/snapshots"


def found_on(root: Path) -> dict[str, tuple[str, int | None]]:
    found = backup_files.find_backup_files(LocalHost(root), (), None)
    return {str(each.path.relative_to(root)): (each.problem, each.revision) for place in found for each in place.files}


@pytest.mark.parametrize(
    "name",
    [
        f"{SNAPSHOTS}/etcd-snapshot-cp1-1766000000",
        f"{SNAPSHOTS}/on-demand-ip-10-0-0-1.eu-west-1.compute.internal-1766000000",
        "var/backups/etcd-2026-12-18_04:00:00/snapshot",
        "backup/monday",
        "home/core/assets/backup/snapshot_2026-12-18_040000.db",  # house: allow-path: OpenShift's
    ],
)
def test_a_snapshot_is_found_under_any_name(name: str, tmp_path: Path) -> None:
    path = tmp_path / name
    path.parent.mkdir(parents=True)
    path.write_bytes(golden.snapshot("3.5.35"))
    assert found_on(tmp_path) == {name: ("", golden.expectation("3.5.35/snapshot")["revision"])}


def test_companions_and_unfinished_files_are_no_snapshots(tmp_path: Path) -> None:
    folder = tmp_path / "backup"
    folder.mkdir()
    for name in ("static_kuberesources_1.tar.gz", "etcd.db.sha256", "notes.txt", "etcd.db.part", "etcd.db.released"):
        (folder / name).write_bytes(gzip.compress(b"x"))
    (folder / "etcd.db.gz").write_bytes(gzip.compress(golden.snapshot("3.5.35")))
    assert found_on(tmp_path) == {"backup/etcd.db.gz": ("", None)}


def test_a_snapshot_that_was_cut_short_says_so(tmp_path: Path) -> None:
    (tmp_path / "backup").mkdir()
    (tmp_path / "backup/etcd.db").write_bytes(golden.snapshot("3.5.35")[:-9000])
    ((problem, revision),) = found_on(tmp_path).values()
    assert "bytes are missing" in problem
    assert revision is None
