"""What is restored is given to etcd's user, and nothing else is, whatever he puts in the way."""

import os
from pathlib import Path

import pytest

from backstay.host.ownership import give_tree, label_of

NOBODY = 65534


def test_links_are_not_followed_when_a_tree_is_given_away(tmp_path: Path) -> None:
    victim, tree = tmp_path / "victim", tmp_path / "tree"
    victim.write_bytes(b"root's own")
    (tree / "member" / "snap").mkdir(parents=True)
    (tree / "member" / "snap" / "db").write_bytes(b"records")
    (tree / "member" / "link").symlink_to(victim)
    (tmp_path / "exchanged").symlink_to(tree)
    with pytest.raises(OSError):
        give_tree(tmp_path / "exchanged", NOBODY, NOBODY)
    give_tree(tree, NOBODY, NOBODY, mode=0o700)
    assert tree.stat().st_mode & 0o777 == 0o700
    assert victim.stat().st_uid == os.geteuid()
    if os.geteuid() == 0:  # nobody else can give anything away
        assert {os.lstat(each).st_uid for each in (tree, *tree.rglob("*"))} == {NOBODY}
        give_tree(tree, 1, 1)
        assert tree.stat().st_uid == NOBODY


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives labels")
def test_a_replacement_directory_keeps_the_selinux_label(tmp_path: Path) -> None:
    """On a host that enforces it, etcd's container may not read a directory that was made in /var/lib and renamed."""
    old, new, label = tmp_path / "old", tmp_path / "new", "system_u:object_r:container_file_t:s0"
    old.mkdir()
    (new / "member").mkdir(parents=True)
    try:
        os.setxattr(old, "security.selinux", f"{label}\0".encode())
    except OSError:
        pytest.skip("this file system keeps no labels")
    give_tree(new, 0, 0, label=label_of(old))
    assert {label_of(new), label_of(new / "member")} == {label}
    assert label_of(tmp_path / "absent") == ""
