"""`drill --members`: a backup becomes a whole cluster, every member is asked, and what is wrong is named."""

import hashlib
import json
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import open_file
from backstay.text.values import Revision
from tests.support.backups.sample_repository import small_history
from tests.support.harness.peers import Peer


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    path = small_history().file(tmp_path / "backup.db")
    data = path.read_bytes()
    path.write_bytes(data + hashlib.sha256(data).digest())
    return path


def drilled(capsys: pytest.CaptureFixture[str], status: int, *words: object, **environment: str) -> Any:
    capsys.readouterr()
    found = run(["drill", *map(str, words), "--members", "3", "-o", "json", "--quiet"], environment)
    said = capsys.readouterr()
    assert found == status, said.err
    assert said.out, said.err
    return json.loads(said.out)


def test_a_point_becomes_three_members_and_status_shows_the_signed_result(
    backup: Path, newest_peer: Peer, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    place, key = tmp_path / "place", tmp_path / "operator.key"
    place.mkdir()
    environment = {
        "BACKSTAY_STATE_DIR": str(tmp_path / "state"),
        "TMPDIR": str(tmp_path),
        "BACKSTAY_IDENTITY": str(key),
    }
    assert (
        run(["init", str(place), "--new-identity", str(key), "--recovery-kit", str(tmp_path / "kit")], environment) == 0
    )
    assert run(["backup", str(place), "--from", str(backup)], environment) == 0
    report = drilled(capsys, 0, place, "--etcd", newest_peer.etcd, **environment)
    assert report["passed"] and report["level"] == "drilled" and report["members"] == 3
    asked = {each["what"].rpartition(", ")[2] for each in report["comparisons"]}
    assert asked == {"member 1", "member 2", "member 3"}
    assert all(each["answered"] == each["predicted"] for each in report["comparisons"])
    assert run(["status", str(place), "-o", "json"], environment) in (0, 3)
    (standing,) = json.loads(capsys.readouterr().out)
    verified = standing["copies"][0]["verified"]
    assert verified["level"] == "drilled"
    assert verified["engine"].endswith(f"etcd {newest_peer.version} with 3 members")


def test_one_changed_value_fails_with_the_name_of_the_check(
    backup: Path, newest_peer: Peer, capsys: pytest.CaptureFixture[str]
) -> None:
    data = backup.read_bytes()
    with open_file(backup) as store:
        saved = hash_kv_of(store, Revision(0))
        value = max((record.item.value for record in store.records()), key=len)
    changed = bytearray(data[:-32])
    changed[data.index(value)] ^= 1
    backup.write_bytes(changed + data[-32:])
    report = drilled(capsys, 4, backup, "--etcd", newest_peer.etcd)
    assert [each["what"] for each in report["comparisons"]] == ["SHA-256 of the file"]
    # Whoever changed it can compute another SHA-256. What was written beside it when it was saved tells all the same.
    backup.write_bytes(changed + hashlib.sha256(changed).digest())
    record = {"revision": saved.revision, "backstay": {"file": backup.name, "snapshot": {"hash_kv": saved.hash}}}
    backup.with_name(f"{backup.name}.json").write_text(json.dumps(record))
    report = drilled(capsys, 4, backup, "--etcd", newest_peer.etcd)
    assert [each["what"] for each in report["comparisons"]] == ["HashKV of the file, compared with its .json metadata"]
    assert not report["passed"] and report["level"] == "listed"
