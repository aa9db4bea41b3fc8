"""Comparisons and releases keep their format, and earlier releases read and continue a repository that has them."""

from __future__ import annotations

import json
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest

from backstay.formats.comparison import Comparison, Outcome
from backstay.repository.format_1 import decode_salt, encode_salt
from backstay.repository.lineage.public_facts import NO_FACTS, PublicFacts
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.testing import Etcd
from tests.support.backups.format_1 import creating_format_1
from tests.support.backups.sample_repository import SampleRepository, small_history
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.samples.released_program import RELEASES, ReleasedProgram

GOLDEN = Path(__file__).parents[1] / "data/history"


def test_the_golden_comparisons_are_written_and_read() -> None:
    for outcome, line in zip(Outcome, (GOLDEN / "comparisons.txt").read_text().split(), strict=True):
        comparison = Comparison(outcome, "5d1c9f3a77e2b014-42", "0c5be1", 7)
        assert encode_salt(PublicFacts(comparison), bytes(range(32))).hex() == line
        assert decode_salt(bytes.fromhex(line)).comparison == comparison
    assert decode_salt(bytes(range(32))) == NO_FACTS
    assert decode_salt(b"") == NO_FACTS


def test_the_golden_release_is_written_and_read() -> None:
    repo = SampleRepository(format=1)
    release = Release(datetime(2026, 12, 29, tzinfo=UTC), ("5d1c9f3a77e2b014-42",), reason="cp3 was retired")
    put_release(repo.repository(), release, repo.writer, bytes)
    assert repo.repository().fetch(f"releases/{'0' * 16}") == (GOLDEN / "release").read_bytes()
    assert list(read_releases(repo.repository())) == [release]


@pytest.mark.parametrize("release", RELEASES)
def test_a_released_program_reads_and_continues_backups_with_comparisons(
    release: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], etcd: Etcd
) -> None:
    cli, cluster = RepositoryCli(tmp_path, capsys), small_history()
    with creating_format_1():
        cli.found()
    made = []
    for number in range(4):
        if number == 2:
            shutil.rmtree(cli.state / "history")
            next(cli.state.glob("*/point-*")).unlink()
        cluster.put(b"a", b"%d" % number)
        status = cli.run("backup", cli.place, "--from", cluster.file(tmp_path / "source.db"), "-o", "json")
        assert status == 0, "a lost state is no warning without a sign of loss"
        made.append(json.loads(cli.out)["id"])
    cli.json("hold", "remove", cli.place, made[1], "--reason", "reinstalled")
    (files := tmp_path / "files").mkdir()
    rotate = ("snapshot", "rotate", files, "--endpoints", etcd.endpoint, "--keep", "7d")
    plain = cli.json(*rotate)["file"]

    key = ("--identity", cli.key)
    with ReleasedProgram(release, tmp_path / "released", {"BACKSTAY_STATE_DIR": str(cli.state)}) as old:
        assert [point["id"] for point in json.loads(old("list", cli.place, "-o", "json"))] == made
        old("verify", cli.place, "--all", "--level", "rebuilt", *key)
        old("restore", cli.place, "--to", tmp_path / "restored.db", *key)
        cluster.put(b"a", b"by the release")
        old("backup", cli.place, "--from", cluster.file(tmp_path / "old.db"))
        assert plain in old(*rotate, "--dry-run", "-o", "json")
    cluster.put(b"a", b"today")
    status = cli.run("backup", cli.place, "--from", cluster.file(tmp_path / "source.db"))
    assert status == 0, cli.err
    assert cli.json("hold", "list", cli.place) == []
