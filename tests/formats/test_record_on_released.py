"""The stored record keeps opening, and every released program works with a repository that has one."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.repository.record.segments import Record, read_records
from backstay.repository.repository import open_repository
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.golden_host import ALLOWED, MARKING
from tests.support.samples.golden_record import ENTRIES
from tests.support.samples.released_program import RELEASES, ReleasedProgram

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "repository" / "record.tar.xz"


def records_in(place: Path) -> dict[str, Record]:
    return read_records(open_repository(LocalStore(place), ()))


def test_the_golden_record_has_every_entry_once(tmp_path: Path) -> None:
    with tarfile.open(GOLDEN) as archive:
        archive.extractall(tmp_path)
    assert records_in(tmp_path / "place") == {"prod": Record(ENTRIES)}


@pytest.mark.parametrize("release", RELEASES)
def test_a_release_lists_checks_restores_prunes_and_copies_beside_a_record(
    release: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    new, cluster = RepositoryCli(tmp_path, capsys), Cluster()
    with creating_format_1():
        new.found()
    for number in range(5):
        cluster.put(b"a", b"%d" % number)
        new.back_up(cluster)
    new.json("verify", new.place, "--all", "-i", new.key)
    before = records_in(new.place)
    assert [len(record.entries) for record in before.values()] == [5]
    (tmp_path / "copy").mkdir()
    settings = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "BACKSTAY_STATE_DIR": str(new.state)}
    with ReleasedProgram(release, tmp_path / "released", settings) as old:
        assert len(json.loads(old("list", new.place, "-o", "json"))) == 5
        old("check", new.place)
        old("restore", new.place, "--to", tmp_path / "restored.db", "-i", new.key)
        old("copy", new.place, tmp_path / "copy")
        old("check", tmp_path / "copy")
        policy = (*MARKING, *ALLOWED, "-i", new.key)
        plan = json.loads(old("retention", "plan", new.place, *policy, "-o", "json"))
        old("retention", "apply", new.place, *policy, "--plan", plan["hash"])
        assert json.loads(old("retention", "sweep", new.place, "--grace", "0", "--allow-many", "-o", "json"))["points"]
    new.json("check", new.place)
    after = records_in(new.place)
    if RELEASES.index(release) > RELEASES.index("8964bb91"):
        assert after == before
    else:
        assert set(before["etcd"].entries) < set(after["etcd"].entries), "it keeps the record, and adds its deletions"
