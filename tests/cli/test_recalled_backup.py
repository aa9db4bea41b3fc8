"""A backup that was recalled after a sweep had deleted its history: it has only its own revision, until a copy repairs it."""

import os
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.restore.temporary_snapshot import open_private
from backstay.backups.retention.mark import commit_change
from backstay.blobs.local import LocalStore
from backstay.console.backup_list import read_backups
from backstay.errors import BackstayError
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.lineage.maintenance_changes import Recall
from backstay.repository.points.key_history import KeyHistory
from backstay.repository.points.reader import PointReader
from backstay.sources.repository.open import open_state
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import state_of
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli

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
    write_out(repo, cli.directory / "copy")
    repo.fade([point])
    repo.pass_time(days=2)
    assert repo.sweep().removed
    (lineage,) = repo.catalogue().lineages
    commit_change(
        repo.repository(), Recall((point.sequence,), "test"), repo.writer,
        lineage=lineage.id, cluster=point.cluster, since=lineage.last, now=repo.now,
    )  # fmt: skip
    assert not repo.catalogue().points[0].is_state_only
    write_out(repo, cli.place)
    state_of(repo, cli.state)
    cluster.file(cli.directory / "source.db")
    return repo


def write_out(repo: MaintainedRepository, directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for blob in repo.store.list():
        LocalStore(directory).put(blob.name, b"".join(repo.store.get(blob.name)))


def repair(cli: RepositoryCli, *options: object) -> None:
    status = cli.run("repair", cli.place, "-i", cli.key, "--yes", "--from", cli.directory / "source.db", *options)
    assert status == 0, cli.out + cli.err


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
    assert errors.PointNotFound.kind.code in cli.err


def test_its_readers_refuse_a_deleted_revision_whoever_has_chosen_it(repo: MaintainedRepository) -> None:
    repository, (point,) = repo.repository(), repo.catalogue().points
    with pytest.raises(BackstayError, match=f"does not contain revision {DELETED}"):
        open_state(repository, State(point, DELETED))
    with pytest.raises(BackstayError, match=f"does not contain revision {DELETED}"):
        open_private(
            PointReader(repository, point), repo.spill, entropy=os.urandom, progress=SilentProgress(), revision=DELETED
        )
    with pytest.raises(BackstayError, match=f"does not contain revision {DELETED}"):
        KeyHistory(Timeline(repository, [point]), b"a").at(State(point, DELETED))


def test_the_console_counts_only_the_bytes_that_are_stored(repo: MaintainedRepository) -> None:
    (backup,) = read_backups(repo.repository(), "")
    assert backup.stored_bytes == sum(blob.size for blob in repo.store.list("runs/"))


def test_verify_reports_the_missing_history_and_repair_takes_it_from_a_copy(
    cli: RepositoryCli, repo: MaintainedRepository
) -> None:
    """The same commits are left if the recall had found the history, and the storage has lost it since."""
    opened = (cli.place, "-i", cli.key)
    assert cli.run("verify", *opened, "--all") == 4
    assert "run-missing" in cli.out + cli.err
    repair(cli, "--copy", cli.directory / "copy")
    assert cli.run("verify", *opened, "--all") == 0, cli.err
    assert cli.run("keys", *opened, "--at", f"{repo.catalogue().points[0].id}@{DELETED}") == 0, cli.err


def test_without_a_copy_repair_gives_up_the_history_and_keeps_the_backup(
    cli: RepositoryCli, repo: MaintainedRepository
) -> None:
    opened = (cli.place, "-i", cli.key)
    repair(cli)
    assert cli.run("verify", *opened, "--all") == 0, cli.out + cli.err
    assert not cli.json("show", *opened, "--at", repo.catalogue().points[0].id)["history"]
