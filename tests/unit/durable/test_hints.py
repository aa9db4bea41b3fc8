"""Errors of disks and shares: the next step fits the user, and a share without modes of its own still gets the file."""

import errno
import os
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk, write_durable
from backstay.durable.mounts import unmounted
from backstay.durable.unsupported_operations import report_to
from backstay.errors import BackstayError
from backstay.snapshot.opened.mapped_files import source_error


@pytest.mark.parametrize(
    ("number", "user", "helps"),
    [
        (errno.EACCES, 0, "root_squash"),
        (errno.EACCES, 1000, "with sudo"),
        (errno.EROFS, 0, "read-only"),
        (errno.ESTALE, 1000, "remount the share"),
        (errno.ENOTCONN, 0, "remount the share"),
    ],
)
def test_sudo_is_advised_only_where_it_helps(
    number: int, user: int, helps: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """sudo does not help on a read-only disk or with NFS's `root_squash`."""

    def refuse(path: object) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "geteuid", lambda: user)
    monkeypatch.setattr(os, "scandir", refuse)
    with pytest.raises(BackstayError) as raised:
        LocalStore(tmp_path).list()
    assert helps in raised.value.next_step


@pytest.mark.parametrize("ending", ["", "/", "//"])
def test_a_disk_that_is_not_mounted_is_found_in_the_table(tmp_path: Path, ending: str) -> None:
    """An empty mount point looks like a directory without a repository, and `init` would create one on the system disk."""
    table = tmp_path / "fstab"
    table.write_text(f"# disks\nUUID=1 / ext4 defaults 0 1\nnas:/b {tmp_path}/my\\040nas{ending} nfs noauto 0 0\n")
    assert unmounted(tmp_path / "my nas" / "etcd", table) == f"{tmp_path}/my nas"
    assert unmounted(tmp_path / "other", table) == ""
    assert unmounted("/proc/etcd", tmp_path / "absent") == ""


def test_a_mount_point_may_be_a_link(tmp_path: Path) -> None:
    (tmp_path / "data").symlink_to("/proc")
    (tmp_path / "fstab").write_text(f"proc {tmp_path}/data proc defaults 0 0\n")
    assert unmounted(tmp_path / "data" / "etcd", tmp_path / "fstab") == ""


def test_a_share_whose_files_belong_to_the_mount_gets_the_file_and_one_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On an SMB share only the user of the mount can change the modes of files."""

    def refuse(descriptor: int, mode: int) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    said: list[str] = []
    report_to(said.append)
    monkeypatch.setattr(os, "fchmod", refuse)
    for name in ("first", "second"):
        write_durable(LocalDisk(), tmp_path / name, b"content")
    assert (tmp_path / "second").read_bytes() == b"content"
    assert len(said) == 1
    assert "enforce file permissions" in said[0]


def test_an_address_in_place_of_a_file_must_be_downloaded_first() -> None:
    error = source_error(FileNotFoundError(errno.ENOENT, "no"), Path("s3://bucket/backup.db"))
    assert (error.kind, "download" in error.next_step) == (errors.SourceNotFound.kind, True)
