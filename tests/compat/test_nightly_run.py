"""The first run of a day reads each copy back once, and starts one etcd for all copies that restore the same file."""

import json
import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.agent.repository_destination import OpenRepositoryCopy
from backstay.blobs.local import LocalStore
from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from backstay.runtime import machine
from backstay.testing import Etcd
from tests.support.harness.peers import Peer

PLACES = ("near", "far")


class Host:
    """README's two repositories. Its etcd program notes each start."""

    def __init__(self, root: Path, etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys = root, capsys
        self.environment = {"PATH": str(root), "BACKSTAY_STATE_DIR": str(root / "state"), **etcd.environment}

    def say(self, *words: object, status: int = 0) -> str:
        found = run(list(map(str, words)), self.environment)
        out, err = self._capsys.readouterr()
        assert found == status, out + err
        return out

    def night(self, status: int = 0) -> dict[str, Any]:
        said = json.loads(self.say("run", "--once", "-o", "json", status=status))
        return {copy["name"]: copy for copy in said["copies"]}

    def etcd_starts(self) -> int:
        return (self.root / "starts").read_text().count("--data-dir")

    def files(self, place: str, pattern: str = "runs") -> list[Path]:
        return [path for path in (self.root / place).glob(f"{pattern}/**/*") if path.is_file()]


@pytest.fixture
def host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], etcd: Etcd, newest_peer: Peer
) -> Host:
    host = Host(tmp_path, etcd, capsys)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "etcd").write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/starts\nexec {newest_peer.etcd} "$@"\n')
    (tmp_path / "etcd").chmod(0o755)
    with Client(ConnectionOptions.of([etcd.endpoint])) as client:
        for number in range(16):
            client.kv.put(b"/large/%d" % (number % 12), os.urandom(500_000))
    (machine.root() / "ca.key").write_text("a companion")
    host.say("config", "init", "--to", "near", "--to", "far", "--schedule", "02:00")
    settings = tmp_path / "backstay.toml"
    with_companion = '[clusters.etcd]\ncompanions = ["/ca.key"]'
    settings.write_text(settings.read_text().replace("[clusters.etcd]", with_companion))
    return host


@pytest.fixture
def read_bytes(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    counts, uncounted = Counter[str](), LocalStore.get

    def get(store: LocalStore, name: str, **part: Any) -> Iterator[bytes]:
        for chunk in uncounted(store, name, **part):
            counts[Path(store.location).name] += len(chunk)
            yield chunk

    monkeypatch.setattr(LocalStore, "get", get)
    return counts


def times_read(host: Host, place: str, read_bytes: Counter[str]) -> float:
    return read_bytes.pop(place) / sum(path.stat().st_size for path in host.files(place))


@pytest.mark.extended
def test_a_run_reads_each_copy_once_and_starts_one_etcd(host: Host, read_bytes: Counter[str]) -> None:
    near, far = copies = host.night().values()
    assert all(1 <= times_read(host, place, read_bytes) < 1.05 for place in PLACES)
    assert host.etcd_starts() == 1
    assert [(copy["verified"], copy["maintenance"]["restored"]["level"]) for copy in copies] == [(1, "drilled")] * 2
    first, second = near["maintenance"]["restored"], far["maintenance"]["restored"]
    assert second["engine"] == first["engine"] + " on an identical file"
    assert second["engine"] in host.say("status", "-v", "-o", "json")
    assert "the same file that etcd" in host.say("run", "--now")
    assert host.etcd_starts() == 2, "no run relies on the etcd of an earlier one"


def test_a_test_run_restores_only_in_its_drill(host: Host, read_bytes: Counter[str]) -> None:
    assert json.loads(host.say("run", "--test", "-o", "json"))["restored"]["keys"] == 12
    assert "repository" not in read_bytes


def test_a_run_removes_old_undo_files(host: Host) -> None:
    old, new = (host.root / f"state/kube-restore/2020010{day}T000000.000000Z.db" for day in (1, 2))
    old.parent.mkdir()
    for file in (old, new):
        file.touch()
    os.utime(old, (0, 0))
    host.night()
    assert list(old.parent.iterdir()) == [new]


@pytest.mark.extended
@pytest.mark.parametrize(
    "command", ["drill far", "verify far", "verify far --level rebuilt", "verify far --level drilled"]
)
def test_a_command_reads_a_backup_once(host: Host, read_bytes: Counter[str], command: str) -> None:
    host.night()
    read_bytes.clear()
    host.say(*command.split())
    assert 1 <= times_read(host, "far", read_bytes) < 1.05
    assert host.etcd_starts() == 1 + ("drill" in command)


@pytest.mark.extended(after=1)
@pytest.mark.parametrize(
    ("place", "files", "at"),
    [
        *(("far", "runs/*/base", at) for at in (9, 3_000_000, -1)),
        *(("far", files, 100) for files in ("runs/*/history", "runs/*/entries", "runs/*/companions", "keys")),
        ("near", "runs/*/base", 3_000_000),
    ],
)
def test_a_flipped_byte_fails_the_drill_of_its_copy_alone(
    host: Host, monkeypatch: pytest.MonkeyPatch, place: str, files: str, at: int
) -> None:
    maintain, unflipped = OpenRepositoryCopy.maintain_own, [place]

    def flip_and_maintain(*arguments: Any) -> Any:
        if unflipped:
            file = host.files(unflipped.pop(), files)[0]
            content = bytearray(file.read_bytes())
            content[at] ^= 1
            file.chmod(0o600)
            file.write_bytes(content)
        return maintain(*arguments)

    monkeypatch.setattr(OpenRepositoryCopy, "maintain_own", flip_and_maintain)
    copies = host.night(status=4)
    damaged, (sound,) = copies.pop(place), copies.values()
    assert damaged["maintenance"]["restored"] is None
    assert {finding["code"] for finding in damaged["findings"]} == {"run-changed"}
    assert (sound["maintenance"]["restored"]["level"], sound["findings"], host.etcd_starts()) == ("drilled", [], 1)
    assert "identical" not in sound["maintenance"]["restored"]["engine"]
    (status,) = json.loads(host.say("status", "-o", "json", status=4))
    assert [finding["subject"] for finding in status["findings"] if finding["code"] == "drill-failed"] == [place]


def test_a_backup_is_verified_even_if_its_drill_cannot_begin(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise errors.TargetFull("no room for the drill")

    monkeypatch.setattr("backstay.backups.restore.drill.require_room", refuse)
    assert [copy["verified"] for copy in host.night(status=3).values()] == [1, 1]
    for place in PLACES:
        (backup,) = json.loads(host.say("list", place, "-o", "json"))
        assert backup["verified"]["level"] == "intact"
