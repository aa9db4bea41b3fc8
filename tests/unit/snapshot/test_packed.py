"""A snapshot is read however somebody keeps it, and what is no snapshot is called by its name and not damaged."""

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from compression import zstd
from pathlib import Path

import pyrage
import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats import schema
from backstay.formats.bbolt import build
from backstay.snapshot.opened import Unpacking, open_file, open_store
from backstay.snapshot.opened.file_type import GPG, packing
from tests.corrupt import small_snapshot

SNAPSHOT = small_snapshot.with_trailer(small_snapshot.content())
IDENTITY = pyrage.x25519.Identity.generate()
CONTENT = bytes(range(256)) * 20
UNPACKING = Unpacking(lambda: [IDENTITY])


def _zip(**files: bytes) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return file.getvalue()


def _tar(mode: str = "w", **files: bytes) -> bytes:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode=mode) as archive:  # type: ignore[call-overload]
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return file.getvalue()


def _sealed(data: bytes, *, armored: bool = False) -> bytes:
    return pyrage.encrypt(data, [IDENTITY.to_public()], armored=armored)


WAYS: dict[str, Callable[[], bytes]] = {
    "plain.db": lambda: SNAPSHOT,
    "script.db.gz": lambda: gzip.compress(SNAPSHOT),
    "two-members.db.gz": lambda: gzip.compress(SNAPSHOT[:5000]) + gzip.compress(SNAPSHOT[5000:]),
    "rotate.db.zst": lambda: zstd.compress(SNAPSHOT),
    "parallel.db.zst": lambda: b"\x50\x2a\x4d\x18\x04\0\0\0abcd" + zstd.compress(SNAPSHOT),
    "small.db.xz": lambda: lzma.compress(SNAPSHOT),
    "two-streams.db.xz": lambda: lzma.compress(SNAPSHOT[:5000]) + bytes(8) + lzma.compress(SNAPSHOT[5000:]),
    "old.db.lzma": lambda: lzma.compress(SNAPSHOT, lzma.FORMAT_ALONE),
    "small.db.bz2": lambda: bz2.compress(SNAPSHOT),
    "python.db.z": lambda: zlib.compress(SNAPSHOT),
    "on-demand-cp1-1766000000.zip": lambda: _zip(**{"on-demand-cp1-1766000000": SNAPSHOT}),
    "rke1.zip": lambda: _zip(**{"backup/etcd": SNAPSHOT, "backup/etcd.rkestate": b'{"desiredState": {}}'}),
    "people.tar.gz": lambda: _tar(
        "w:gz", **{"etcd/snapshot.db": SNAPSHOT, "pki/ca.crt": b"-----BEGIN CERTIFICATE-----"}
    ),
    "packed-inside.tar": lambda: _tar(**{"snapshot.db.gz": gzip.compress(SNAPSHOT)}),
    "rotate.db.zst.age": lambda: _sealed(zstd.compress(SNAPSHOT)),
    "mailed.db.age": lambda: _sealed(SNAPSHOT, armored=True),
    "renamed.db": lambda: gzip.compress(SNAPSHOT),
}


@pytest.mark.parametrize("name", WAYS)
def test_a_snapshot_is_read_however_it_is_packed(name: str, tmp_path: Path) -> None:
    path = tmp_path / name
    path.write_bytes(WAYS[name]())
    with open_file(path, unpacking=UNPACKING) as store:
        assert bytes(store.database.buffer) == SNAPSHOT
        assert store.trailer == SNAPSHOT[-32:]
    assert [each.name for each in tmp_path.iterdir()] == [name]


@pytest.mark.parametrize("head", ["845e03120107", "85018c03deadbeef", "8c0d04090302"])
def test_a_gpg_file_is_recognized_under_any_name(head: str) -> None:
    assert packing(bytes.fromhex(head) + bytes(100), "renamed.db") == GPG


OTHERS = {
    "page.db": (b"<!DOCTYPE html><title>404 Not Found</title>", "a web page or an error message from a server"),
    "state.db": (b"SQLite format 3\0" + bytes(84), "SQLite"),
    "backup.7z": (b"7z\xbc\xaf\x27\x1c" + bytes(50), "7-Zip"),
    "snapshot.db.enc": (b"Salted__" + bytes(50), "encrypted with openssl"),
    "etcd.yaml": (b"apiVersion: v1\nkind: Pod\n", "YAML"),
    "_etcd_backup.meta": (b'{"etcdVersion": "3.5.9"}', "JSON"),
    "Incr-00000002-00000003-1733841022": (b"[{}]", "incremental backup from etcd-backup-restore"),
    "pki.tar.gz": (
        _tar("w:gz", **{"ca.crt": b"-----BEGIN", "ca.key": b"-----BEGIN"}),
        "the archive does not contain a snapshot",
    ),
    "two.zip": (_zip(monday=SNAPSHOT, tuesday=SNAPSHOT), "the archive contains 2 snapshots"),
}


@pytest.mark.parametrize("name", OTHERS)
def test_a_file_that_is_not_a_snapshot_is_identified(name: str, tmp_path: Path) -> None:
    content, what = OTHERS[name]
    (tmp_path / name).write_bytes(content)
    with pytest.raises(BackstayError) as raised:
        open_file(tmp_path / name, unpacking=UNPACKING)
    assert what in str(raised.value)
    assert "different copy" not in raised.value.next_step and "another copy" not in raised.value.next_step


def test_the_database_of_another_program_is_not_called_damaged(tmp_path: Path) -> None:
    pages: list[bytes] = []
    built = build([(b"v1", [(b"version", b"3")])], pages.extend)
    (tmp_path / "meta.db").write_bytes(built.meta_pages + b"".join(pages))
    with open_file(tmp_path / "meta.db") as store, pytest.raises(BackstayError) as raised:
        next(store.records())
    assert "was not written by etcd" in str(raised.value)
    assert raised.value.next_step == "specify an etcd snapshot"


def test_an_encrypted_snapshot_asks_for_its_identity(tmp_path: Path) -> None:
    (tmp_path / "a.db.age").write_bytes(_sealed(SNAPSHOT))
    with pytest.raises(BackstayError) as raised:
        open_file(tmp_path / "a.db.age")
    assert isinstance(raised.value, errors.DecryptionFailed)
    assert "--identity" in raised.value.next_step


def _damaged(data: bytes, place: int) -> bytes:
    changed = bytearray(data)
    changed[place] ^= 0xFF
    return bytes(changed)


def _newer_zip() -> bytes:
    data = bytearray(_zip(snapshot=CONTENT))
    data[data.rfind(b"PK\x01\x02") + 6] = 99
    return bytes(data)


ARCHIVES = {
    "cut-by-bzip2.db.bz2": _damaged(bz2.compress(CONTENT), 30),
    "wrong-checksum.db.gz": _damaged(gzip.compress(CONTENT), -6),
    "followed-by-more.db.gz": gzip.compress(CONTENT) + b"more",
    "cut-off.db.xz": lzma.compress(SNAPSHOT)[:-30],
    "cut-off.db.zst": zstd.compress(SNAPSHOT)[:-9],
    "cut-off.tar": _tar(snapshot=SNAPSHOT)[:9000],
    "of-a-newer-zip.zip": _newer_zip(),
}


@pytest.mark.parametrize("name", ARCHIVES)
def test_a_damaged_archive_is_a_bad_file_and_not_a_failing_disk(name: str, tmp_path: Path) -> None:
    """gzip and bzip2 report damage as `OSError`, like a failing disk."""
    (tmp_path / name).write_bytes(ARCHIVES[name])
    with pytest.raises(BackstayError) as raised:
        open_file(tmp_path / name)
    assert isinstance(raised.value, errors.BackupUnpackable)


def test_a_small_file_cannot_fill_the_disk(tmp_path: Path) -> None:
    (tmp_path / "bomb.db.gz").write_bytes(gzip.compress(bytes(10 << 20)))
    with pytest.raises(BackstayError, match="unpacked file would be larger than"):
        open_file(tmp_path / "bomb.db.gz", unpacking=Unpacking(largest_bytes=1 << 20))


def test_a_snapshot_is_taken_before_the_copy_of_an_older_api_beside_it(tmp_path: Path) -> None:
    (tmp_path / "member" / "wal").mkdir(parents=True)
    (tmp_path / "member" / "snap").mkdir()
    pages: list[bytes] = []
    built = build([(schema.META, [(schema.CONSISTENT_INDEX, bytes(8))])], pages.extend)
    (tmp_path / "member" / "snap" / "db").write_bytes(built.meta_pages + b"".join(pages))
    (tmp_path / "snapshot.db").write_bytes(SNAPSHOT)
    with open_store(tmp_path) as store:
        assert store.path == tmp_path / "snapshot.db"


def test_a_folder_is_the_snapshot_in_it(tmp_path: Path) -> None:
    for number in (1, 2):
        folder = tmp_path / "kops" / f"2026-10-0{number}T12:00:00Z-000001"
        folder.mkdir(parents=True)
        (folder / "etcd.backup.gz").write_bytes(gzip.compress(SNAPSHOT))
        (folder / "_etcd_backup.meta").write_text("{}")
    with open_store(folder) as store:
        assert store.path == folder / "etcd.backup.gz"
    with pytest.raises(BackstayError) as raised:
        open_store(tmp_path / "kops")
    assert str(folder) in raised.value.next_step
    (folder / "another.db").write_bytes(SNAPSHOT)
    with pytest.raises(BackstayError, match="directory contains 2 snapshots"):
        open_store(folder)
