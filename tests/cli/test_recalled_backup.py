"""A backup that was recalled after a sweep had deleted its history: every command says that it has only its own revision."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.errors import BackstayError
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.maintenance_changes import Recall
from backstay.repository.points.reader import PointReader
from backstay.restore.temporary_snapshot import open_private
from backstay.retention.mark import commit_change
from backstay.sources.repository.open import open_state
from backstay.telemetry import SilentProgress
from tests.support.maintained_repository import MaintainedRepository
from tests.support.repository_cli import RepositoryCli
from tests.support.sample_repository import Cluster

DELETED, OWN = 3, 5
"""A revision of the deleted history, and the revision of the backup."""


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


@pytest.fixture(autouse=True)
def repo(cli: RepositoryCli) -> MaintainedRepository:
    repo, cluster = MaintainedRepository(spill=cli.directory), Cluster()
    cli.key.write_text(repo.operator.secret)
    for number in range(2, OWN + 1):
        cluster.put(b"a", b"%d" % number)
    point = repo.back_up(cluster).manifest
    repo.fade([point])
    repo.pass_time(days=2)
    assert repo.sweep().removed
    (lineage,) = repo.catalogue().lineages
    commit_change(
        repo.repository(), Recall((point.sequence,), "test"), repo.writer,
        lineage=lineage.id, cluster=point.cluster, since=lineage.last, now=repo.now,
    )  # fmt: skip
    assert not repo.catalogue().points[0].is_state_only
    for blob in repo.store.list():
        LocalStore(cli.place).put(blob.name, b"".join(repo.store.get(blob.name)))
    return repo


def test_it_is_shown_without_history(cli: RepositoryCli) -> None:
    opened = (cli.place, "-i", cli.key)
    (listed,), shown = cli.json("list", *opened), cli.json("show", *opened)
    restored = cli.json("restore", *opened, "--to", cli.directory / "own.db")["point"]
    for backup in (listed, shown, restored):
        assert (backup["history"], backup["revision"], backup["compact_revision"]) == (False, OWN, OWN)


@pytest.mark.parametrize("command", ["restore {place} --to {place}.db", "keys {place}", "kube top {place}"])
@pytest.mark.parametrize("at", ["{revision}", "{id}@{revision}"])
def test_no_command_takes_a_deleted_revision(
    cli: RepositoryCli, repo: MaintainedRepository, command: str, at: str
) -> None:
    words = [word.format(place=cli.place) for word in command.split()]
    wanted = at.format(id=repo.catalogue().points[0].id, revision=DELETED)
    assert cli.run(*words, "-i", cli.key, "--at", wanted) == 5, cli.err
    assert errors.POINT_NOT_FOUND.code in cli.err


def test_its_readers_refuse_a_deleted_revision_whoever_has_chosen_it(repo: MaintainedRepository) -> None:
    repository, (point,) = repo.repository(), repo.catalogue().points
    with pytest.raises(BackstayError, match=f"does not contain revision {DELETED}"):
        open_state(repository, State(point, DELETED))
    with pytest.raises(BackstayError, match=f"does not contain revision {DELETED}"):
        open_private(
            PointReader(repository, point), repo.spill, entropy=os.urandom, progress=SilentProgress(), revision=DELETED
        )
