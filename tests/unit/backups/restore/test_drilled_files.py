"""A drill counts only for the same bytes and the same release of a real etcd."""

from pathlib import Path

import pytest

from backstay.backups.restore.drilled_files import remember_drilled, was_drilled
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import LocalDisk

ETCD = EtcdProgram(Path("/usr/bin/etcd"), "3.6.4")
OURS = EtcdProgram(Path("/usr/bin/etcd"), "3.6.4", is_backstay=True)


@pytest.mark.parametrize(
    ("drilled_by", "sha256", "program", "counts"),
    [
        (ETCD, "ab", EtcdProgram(Path("/opt/etcd"), "3.6.4"), True),
        (ETCD, "cd", ETCD, False),
        (ETCD, "", ETCD, False),
        (ETCD, "ab", EtcdProgram(Path("/usr/bin/etcd"), "3.6.5"), False),
        (ETCD, "ab", None, False),
        (ETCD, "ab", OURS, False),
        (OURS, "ab", ETCD, False),
    ],
)
def test_a_drill_counts_for_its_bytes_and_its_release(
    drilled_by: EtcdProgram, sha256: str, program: EtcdProgram | None, counts: bool, tmp_path: Path
) -> None:
    for checksum in ("ab", ""):
        remember_drilled(tmp_path, checksum, drilled_by, LocalDisk())
    assert was_drilled(tmp_path, sha256, program) is counts


def test_years_of_drills_do_not_pile_up(tmp_path: Path) -> None:
    for number in range(70):
        remember_drilled(tmp_path, f"{number:064x}", ETCD, LocalDisk())
    assert len(list(tmp_path.glob("drills/served/*"))) == 64
