"""What a release has stored comes back whole, through the commands alone: an archive, its host, and an encrypted store."""

import json
import os
import tarfile
from pathlib import Path
from typing import Any

import pytest

from backstay.sources import Selection
from backstay.sources.open import open_direct
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli

GOLDEN = Path(__file__).resolve().parents[1] / "data" / "repository"
SPAN_FIELDS = {"cluster", "first_revision", "from", "hole_until", "last_revision", "lineage", "to"}


class GoldenDesk(RepositoryCli):
    """The directory that `tests/support/samples/golden_archive.py` left."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str], name: str) -> None:
        super().__init__(directory, capsys)
        with tarfile.open(GOLDEN / f"{name}.tar.xz") as packed:
            packed.extractall(directory)
        self.expected: dict[str, Any] = json.loads((directory / "expected.json").read_text())

    def assert_restores(self, at: str, revision: int | str) -> None:
        target = self.directory / "restored.db"
        self.json("restore", self.place, "--at", at, "--to", target, "-i", self.key)
        with open_direct(str(target)) as source:
            found = {item.key.decode(): item.value.decode() for item in source.items(Selection())}
            assert (at, source.revision, found) == (at, int(revision), self.expected["revisions"][str(revision)])
        target.unlink()


@pytest.fixture(params=["79c1ae57", "994594d4"])
def host(request: pytest.FixtureRequest, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> GoldenDesk:
    return GoldenDesk(tmp_path, capsys, f"archive-{request.param}")


@pytest.mark.parametrize("times", ["lost", "kept"])
def test_every_revision_and_every_second_has_its_content(host: GoldenDesk, times: str) -> None:
    if times == "lost":  # as after `cp -r`
        for path in sorted(host.place.rglob("*"), reverse=True):
            os.utime(path)
    for revision in host.expected["revisions"]:
        host.assert_restores(revision, revision)
    for second, revision in host.expected["seconds"].items():
        host.assert_restores(second, revision)
    assert host.run("verify", host.place, "--all", "--level", "rebuilt", "-i", host.key) == 0, host.out


def test_numbered_batches_of_a_revoked_key_have_their_content(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    host = GoldenDesk(tmp_path, capsys, "archive-numbered")
    for revision in host.expected["revisions"]:
        host.assert_restores(revision, revision)
    for second, revision in list(host.expected["seconds"].items())[::4]:
        host.assert_restores(second, revision)


def test_the_list_of_the_archive_has_the_fields_that_scripts_know(host: GoldenDesk) -> None:
    spans = host.json("list", host.place, "--archive", "-i", host.key)
    assert spans[-1]["last_revision"] == max(map(int, host.expected["revisions"]))
    assert all(span.keys() >= SPAN_FIELDS for span in spans)


def test_the_next_backup_takes_the_changes_from_the_spool(host: GoldenDesk) -> None:
    before = host.json("list", host.place, "-i", host.key)
    spooled = {path.name for path in host.state.rglob("*") if path.is_file()}
    batches = filter(Path.is_file, host.place.glob("runs/*/log/**/*"))
    lost = [path for path in batches if any(name.endswith(path.name) for name in spooled)]
    assert lost
    for path in lost:
        path.unlink()
    made = host.json("backup", host.place, "--from", host.directory / "last.db")
    assert made["id"].split("-")[0] == before[-1]["id"].split("-")[0]
    for revision in range(before[-1]["revision"], made["revision"]):
        host.assert_restores(str(revision), revision)


@pytest.mark.parametrize("form", ["data directory", "snapshot"])
def test_an_encrypted_store_serves_every_revision(host: GoldenDesk, form: str) -> None:
    data = host.directory / "store"
    if form == "snapshot":
        data = host.directory / "restored"
        assert host.run("snapshot", "restore", host.directory / "store.db", "--data-dir", data) == 0, host.err
    flags = {"encryption-config": str(host.directory / "store.keys")}
    with Etcd(data, flags=flags) as etcd, etcd.client() as client:
        for revision, content in host.expected["store"].items():
            items = client.kv.range(b"/", range_end=b"0", revision=int(revision)).items
            assert {item.key.decode(): item.value.decode() for item in items} == content
