"""The golden silence note and the golden operator actions are still read."""

import tarfile
from pathlib import Path

from backstay.repository.notes.silence import read_silence, verify_silence
from backstay.repository.record.segments import Record, read_record
from tests.support.samples.golden_audit import DATA, ENTRIES, SILENCE, host_repository


def test_the_golden_silence_and_actions_are_read(tmp_path: Path) -> None:
    repository = host_repository(tmp_path)
    with tarfile.open(DATA / "audit.tar.xz") as archive:
        archive.extractall(repository.store.location, filter="data")
    assert read_silence(repository, "prod") == SILENCE._replace(host=repository.trust.writers[0].label)
    assert read_record(repository, "prod") == Record(ENTRIES)
    (note,) = Path(repository.store.location, "silences").iterdir()
    assert verify_silence(repository, "another-cluster", note.read_bytes()) is None
