"""Who has locked a file, where /proc/locks names another device than `stat` does, as on btrfs."""

from pathlib import Path

import pytest

from backstay.host import LocalHost, LockHolder


@pytest.mark.parametrize("holder", [7, -1], ids=["of a process", "of a descriptor"])
@pytest.mark.parametrize("opened", ["db", "copy"])
def test_a_lock_on_another_device_counts_only_if_it_is_on_this_file(holder: int, opened: str, tmp_path: Path) -> None:
    proc, database = tmp_path / "proc", tmp_path / "db"
    for folder in ("fd", "fdinfo"):
        (proc / "7" / folder).mkdir(parents=True)
    database.touch()
    (tmp_path / "copy").touch()
    lock = f"1: FLOCK  ADVISORY  WRITE {holder} ab:cd:{database.stat().st_ino} 0 EOF\n"
    (proc / "locks").write_text(lock)
    (proc / "7/fdinfo/3").write_text(f"lock:\t{lock}")
    (proc / "7/fd/3").symlink_to(tmp_path / opened)
    found = LocalHost(tmp_path, proc_directory=proc).lock_holder(database)
    assert found == (LockHolder(holder, ()) if opened == "db" else None)
