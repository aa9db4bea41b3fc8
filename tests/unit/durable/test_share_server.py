"""A directory on a network share is on another storage system than this host's disks."""

from pathlib import Path

import pytest

from backstay.durable.mounts import share_server

MOUNTS = """\
/dev/sda1 / ext4 rw 0 0
systemd-1 /mnt/nas autofs rw 0 0
nas:/export /mnt/nas nfs4 rw 0 0
/dev/sdb1 /mnt/nas/disk ext4 rw 0 0
//files/backups /mnt/my\\040share cifs rw 0 0
me@vault:backups /mnt/ssh fuse.sshfs rw 0 0
"""


@pytest.mark.parametrize(
    ("path", "server"),
    [
        ("/mnt/nas/etcd", "nas"),
        ("/mnt/nas2", ""),
        ("/mnt/nas/disk/a", ""),
        ("/mnt/my share", "files"),
        ("/mnt/ssh", "vault"),
    ],
)
def test_the_nearest_mount_decides(tmp_path: Path, path: str, server: str) -> None:
    (tmp_path / "mounts").write_text(MOUNTS)
    assert share_server(path, tmp_path / "mounts") == server
