"""A file that is hashed while it is written gets the same proof as one that is hashed afterwards."""

import hashlib
from pathlib import Path

import pytest

from backstay import errors
from backstay.durable import LocalDisk, durable_file
from backstay.formats.bbolt.builder import usual_meta_pages
from backstay.snapshot import canonical
from backstay.snapshot.canonical import SnapshotFile, build_canonical

PAGE = 4096
RECORDS = [(b"%017d" % number, bytes([number]) * 3000) for number in range(200)]
BUILT = build_canonical([], RECORDS, page_size=PAGE)


def write(path: Path, expected_size: int, damaged_page: int | None = None) -> None:
    pieces: list[bytes] = []
    build_canonical([], RECORDS, page_size=PAGE, sink=pieces.extend)
    content = b"".join(pieces)
    with durable_file(LocalDisk(), path) as file:
        snapshot = SnapshotFile(file, PAGE)
        with snapshot.follow(expected_size) as read_back:
            for page in range(len(content) // PAGE):
                snapshot.add([b"?" * PAGE if page == damaged_page else content[page * PAGE : (page + 1) * PAGE]])
                read_back.advance(file.size)
            snapshot.finish(BUILT, path)


@pytest.fixture(autouse=True)
def _small_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(canonical, "_READ_BYTES", 7 * PAGE)


def test_the_size_of_a_usual_file_gives_its_meta_pages() -> None:
    assert usual_meta_pages(BUILT.size, PAGE) == BUILT.meta_pages


@pytest.mark.parametrize("error", [0, PAGE, -PAGE])
def test_the_file_ends_with_its_sha256_even_if_another_size_was_expected(tmp_path: Path, error: int) -> None:
    write(tmp_path / "db", BUILT.size + error)
    content = (tmp_path / "db").read_bytes()
    assert content[-32:] == hashlib.sha256(content[:-32]).digest()


@pytest.mark.parametrize("page", [0, 50, BUILT.size // PAGE - 3])
def test_a_damaged_page_is_noticed(tmp_path: Path, page: int) -> None:
    with pytest.raises(errors.PointUnproven):
        write(tmp_path / "db", BUILT.size, page)
    assert not list(tmp_path.iterdir())
