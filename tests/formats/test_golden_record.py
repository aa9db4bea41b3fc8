"""The golden audit log still opens."""

import tarfile
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.repository.record.segments import Record, read_records
from backstay.repository.repository import open_repository
from tests.support.samples.golden_record import ENTRIES

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "repository" / "record.tar.xz"


def records_in(place: Path) -> dict[str, Record]:
    return read_records(open_repository(LocalStore(place), ()))


def test_the_golden_record_has_every_entry_once(tmp_path: Path) -> None:
    with tarfile.open(GOLDEN) as archive:
        archive.extractall(tmp_path)
    assert records_in(tmp_path / "place") == {"prod": Record(ENTRIES)}
