"""What three hosts of the versions 0.4.0 to 0.10.0 have stored still opens: fingerprints, turns, journals and records."""

import json
import tarfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from backstay.blobs.local import LocalStore
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.last_backups import all_last_backups
from backstay.history.relation import Relation, compare
from backstay.recover import journal
from backstay.recover.states import State, Task
from backstay.remote.recovery.journal import ClusterJournal
from backstay.repository.notes.turns import Claim, TurnNotes
from backstay.repository.record.entries import Kind
from backstay.repository.record.segments import read_records
from backstay.repository.repository import open_repository
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import open_file
from tests.support.commands.repository_cli import RepositoryCli

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "hosts"
FIRST_NIGHT = {
    "5e986bcf": 26,
    "8964bb91": 28,
    "a9cc21ad": 29,
    "888cf94b": 30,
    "96b878ad": 31,
    "0191edaa": 32,
    "1e60d5540": 37,
}
"""For each release, the day on which its hosts began, counted from 1 December."""
NEWEST_BACKUP = {"cp1": 4, "cp2": 5, "cp3": 6}


@pytest.fixture(params=FIRST_NIGHT)
def release(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def golden(release: str, tmp_path: Path) -> Path:
    with tarfile.open(GOLDEN / f"three-hosts-{release}.tar.xz") as archive:
        archive.extractall(tmp_path / "golden")
    return tmp_path / "golden"


@pytest.fixture
def expected(golden: Path) -> Any:
    return json.loads((golden / "expected.json").read_text())


def fingerprint(snapshot: Path) -> Fingerprint:
    with open_file(snapshot) as store:
        return fingerprint_of(store)


def nights(release: str) -> list[datetime]:
    first = datetime(2026, 11, 30, 2, tzinfo=UTC) + timedelta(days=FIRST_NIGHT[release])
    return [first + timedelta(days=days) for days in range(5)]


@pytest.mark.parametrize("host", NEWEST_BACKUP)
def test_a_fingerprint_describes_the_backup_that_it_names(
    host: str, golden: Path, expected: Any, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ((remembered,),) = all_last_backups(golden / host)
    point = expected["points"][NEWEST_BACKUP[host] - 1]
    assert (remembered.id, remembered.cluster_id) == (point["id"], point["source"]["cluster"])
    restored, key = tmp_path / "restored.db", golden / "operator.key"
    RepositoryCli(tmp_path, capsys).json("restore", golden / "near", "--at", point["id"], "--to", restored, "-i", key)
    assert compare(fingerprint(restored), remembered.fingerprint()) is Relation.SAME


def test_the_recovered_cluster_has_its_record_and_continues_the_last_backup(golden: Path, expected: Any) -> None:
    recovered, report = fingerprint(golden / "recovered.db"), expected["recovery"]["recovered"]
    (record,) = recovered.recoveries
    assert (record.source_revision, record.raised_to) == (report["revision_before"], report["revision_after"])
    ((remembered,),) = all_last_backups(golden / "cp3")
    assert compare(recovered, remembered.fingerprint()).contains


def test_the_heartbeats_and_claims_say_whose_turn_it_was(release: str, golden: Path, expected: Any) -> None:
    night = nights(release)
    notes = TurnNotes(open_repository(LocalStore(golden / "near"), ()), "etcd")
    saved = {host: heartbeat.saved for host, heartbeat in notes.read_heartbeats().items()}
    assert saved == {"cp1": night[1], "cp2": night[2], "cp3": night[3]}
    latecomer = SigningKey(bytes(32))
    assert notes.claim(expected["points"][0]["lineage"], night[2], 0, night[4], latecomer) == Claim(night[3], "cp3")


@pytest.mark.parametrize(("host", "task"), [("cp1", Task.BOOTSTRAP), ("cp2", Task.JOIN), ("cp3", Task.JOIN)])
def test_the_journals_say_what_each_host_has_done(host: str, task: Task, golden: Path, expected: Any) -> None:
    report, disk, clock = expected["recovery"], LocalDisk(), SystemClock()
    plan = ClusterJournal.open(golden / host / "hosts" / report["id"] / "journal.jsonl", disk, clock)
    assert (plan.own.member, plan.own.action.name, plan.state) == (host, task.name, State.FINISHED)
    own = journal.since(golden / host / "recover", "", disk, clock)
    assert {(each.task, each.state) for each in own} == {(Task.STAND_BY, State.STANDING_BY), (task, State.FINISHED)}


@pytest.mark.parametrize("release", ["8964bb91", "a9cc21ad", "888cf94b", "96b878ad", "0191edaa", "1e60d5540"])
def test_the_record_has_every_backup_and_every_drill(golden: Path, expected: Any) -> None:
    (record,) = read_records(open_repository(LocalStore(golden / "near"), ())).values()
    points = [point["id"] for point in expected["points"]]
    assert [entry.subject for entry in record.entries if entry.kind is Kind.BACKUP] == points
    assert [entry.subject for entry in record.entries if entry.kind is Kind.DRILL] == [points[0], *points[3:]]
