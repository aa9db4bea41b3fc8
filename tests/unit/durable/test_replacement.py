"""A file whose content backstay replaces keeps its links, its owner and its mode."""

import errno
import os
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.durable import LocalDisk, durable_file, rewrite

OTHER = 65534
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to others")


def new_key(file: Path) -> int:
    return run(["encryption", "new-key", str(file), "--quiet"], {})


def replace(file: Path) -> None:
    with durable_file(LocalDisk(), file, replaces=True) as new:
        new.write([b"new"])


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A key file that a group may read."""
    path = tmp_path / "vault" / "store.keys"
    path.parent.mkdir()
    assert new_key(path) == 0
    path.chmod(0o640)
    return path


@pytest.mark.parametrize("way", ["new-key", "rewrite", "durable_file"])
@pytest.mark.parametrize("links", [0, 1, 2])
def test_links_owner_and_mode_stay(file: Path, tmp_path: Path, links: int, way: str) -> None:
    if os.geteuid() == 0:
        os.chown(file, OTHER, OTHER - 1)
    before, content, names = file.stat(), file.read_bytes(), [file]
    for number in range(links):
        names.append(tmp_path / f"link-{number}")
        names[-1].symlink_to(names[-2].relative_to(tmp_path))
    if way == "new-key":
        assert new_key(names[-1]) == 0
    elif way == "rewrite":
        rewrite(LocalDisk(), names[-1], b"new")
    else:
        replace(names[-1])
    after = file.stat()
    assert (after.st_uid, after.st_gid, after.st_mode) == (before.st_uid, before.st_gid, before.st_mode)
    assert all(link.is_symlink() for link in names[1:])
    assert file.read_bytes() != content
    assert list(file.parent.iterdir()) == [file]


@as_root
def test_no_key_is_added_if_the_owner_cannot_be_kept(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: int) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    os.chown(file, OTHER, OTHER)
    content = file.read_bytes()
    monkeypatch.setattr(os, "fchown", refuse)
    assert new_key(file) != 0
    assert file.read_bytes() == content
    assert list(file.parent.iterdir()) == [file]


@as_root
def test_the_link_of_another_user_does_not_lead_root_to_its_own_files(file: Path, tmp_path: Path) -> None:
    link, content = tmp_path / "link", file.read_bytes()
    link.symlink_to(file)
    os.lchown(link, OTHER, OTHER)
    with pytest.raises(errors.BackstayError, match="refusing to write through the symbolic link"):
        replace(link)
    assert file.read_bytes() == content


@as_root
def test_a_file_of_another_user_in_a_shared_directory_does_not_get_the_new_content(file: Path) -> None:
    file.parent.chmod(0o1777)
    os.chown(file, OTHER, OTHER)
    replace(file)
    assert (file.stat().st_uid, file.stat().st_mode & 0o777) == (0, 0o600)


def test_a_link_to_something_else_than_a_file_is_refused(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "link").symlink_to("pipe")
    with pytest.raises(errors.BackstayError, match="regular file"):
        replace(tmp_path / "link")
    assert (tmp_path / "pipe").is_fifo()
