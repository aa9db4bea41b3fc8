"""A member whose log lies on a disk of its own: every offline command reads it there, told or not."""

import json
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.support.samples import golden

REVISION = golden.expectation("3.5.35/killed")["revision"]


@pytest.fixture
def host(tmp_path: Path) -> Path:
    """A host whose unit puts the log elsewhere; the directory is a killed etcd's."""
    root = tmp_path / "host"
    unit = root / "etc/systemd/system/etcd.service"
    unit.parent.mkdir(parents=True)
    unit.write_text("[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd --wal-dir=/fast/wal\n")
    data = golden.unpack("3.5.35/killed", root / "var/lib/etcd")
    (root / "fast").mkdir()
    (data / "member/wal").rename(root / "fast/wal")
    return root


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        ("keys", "DATA", "--count"),
        ("hashkv", "DATA"),
        ("snapshot", "verify", "DATA"),
        ("snapshot", "restore", "DATA", "--data-dir", "NEW", "--dry-run"),
        ("snapshot", "save", "NEW", "--from", "DATA", "--dry-run"),
    ],
)
def test_the_log_is_found_on_its_host_and_named_elsewhere(
    command: tuple[str, ...], host: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    places = {"DATA": str(host / "var/lib/etcd"), "NEW": str(tmp_path / "new")}
    words = [places.get(word, word) for word in command]
    assert run(words, {"BACKSTAY_HOST_ROOT": str(host)}) == 0
    found = capsys.readouterr().out
    assert run([*words, "--source-wal-dir", str(host / "fast/wal")], {"BACKSTAY_HOST_ROOT": str(tmp_path)}) == 0
    assert capsys.readouterr().out == found


def test_a_snapshot_of_a_stopped_member_includes_entries_that_are_only_in_the_log(
    host: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = tmp_path / "rescued.db"
    words = ["snapshot", "save", str(target), "--from", str(host / "var/lib/etcd"), "-w", "json"]
    assert run(words, {"BACKSTAY_HOST_ROOT": str(host)}) == 0
    assert json.loads(capsys.readouterr().out)["revision"] == REVISION
    assert run(["snapshot", "verify", str(target), "-o", "json"], {}) == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["reached"], said["revision"]) == ("coherent", REVISION)
