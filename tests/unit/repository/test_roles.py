"""Who maintains: without roles every writer, with them those that the trust names, and what was done before stays."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.repository_destination import RepositoryCopy, Tools
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.settings import BackupSettings
from backstay.backups.retention.sweep import sweep
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.policy.retention.policy import Policy, Rule
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points.incremental import BaseRule
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import put_hold, read_holds, release_hold
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust, with_maintainers
from backstay.telemetry import SilentProgress
from tests.support.backups.forged_commits import FORGERIES, Forger
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, small_history

MAINTAINER = SigningKey(b"\3" * 32)
POINTS = 6


@pytest.fixture
def repo(tmp_path: Path) -> MaintainedRepository:
    """Points of an agent that has maintained too, until a maintainer was named."""
    repo, cluster = MaintainedRepository(spill=tmp_path), Cluster()
    for number in range(POINTS + 1):
        cluster.put(b"a", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(days=900), 1e9))
    repo.expire(repo.catalogue().points[1:2])
    assert repo.merge().rows == 1
    repo.pass_time(days=2)
    assert repo.sweep().removed
    repository = repo.opened()
    writers = (*repository.trust.writers, TrustedWriter(MAINTAINER.public, "maintainer"))
    put_trust(
        repository, repo.root, now=repo.now,
        writers=with_maintainers(read_catalogue(repository), writers, {MAINTAINER.public}),
    )  # fmt: skip
    return repo


def test_only_the_named_writer_maintains(repo: MaintainedRepository) -> None:
    assert [each.maintains for each in repo.opened().trust.writers] == [False, True]


@pytest.mark.slow
@pytest.mark.parametrize("kind", sorted(FORGERIES.keys() - {"backup"}))
def test_maintenance_signed_with_an_agents_key_counts_for_nothing(repo: MaintainedRepository, kind: str) -> None:
    points = repo.catalogue().points
    assert len(points) == POINTS
    FORGERIES[kind](Forger(repo, repo.writer), points)
    assert [each.id for each in repo.catalogue().points] == [each.id for each in points]
    assert not repo.catalogue().expired
    assert repo.assert_all_restore() == POINTS
    cluster = Cluster()
    for number in range(30):
        cluster.put(b"a", b"%d" % number)
    repo.back_up(cluster)
    assert repo.assert_all_restore() == POINTS + 1


def test_an_agent_is_refused_with_the_names_of_the_maintainers(repo: MaintainedRepository) -> None:
    hold = put_hold(
        repo.opened(), repo.catalogue().points, "why", None, repo.writer, now=repo.now, entropy=repo.entropy
    )
    for attempt in (repo.merge, repo.sweep):
        with pytest.raises(BackstayError) as raised:
            attempt()
        assert isinstance(raised.value, errors.SigningKeyInvalid)
        assert "maintainer" in raised.value.why
    with pytest.raises(BackstayError) as raised:
        release_hold(repo.opened(), hold, "x", repo.writer, now=repo.now, entropy=repo.entropy)
    assert isinstance(raised.value, errors.SigningKeyInvalid)
    Forger(repo, repo.writer).release([hold.id])
    assert read_holds(repo.opened())[0].release is None
    release_hold(repo.opened(), hold, "x", MAINTAINER, now=repo.now, entropy=repo.entropy)
    assert read_holds(repo.opened())[0].release is not None
    assert sweep(repo.opened(), MAINTAINER, clock=repo.clock).points == ()


def test_with_roles_the_maintainer_marks_and_an_agent_only_verifies(repo: MaintainedRepository, tmp_path: Path) -> None:
    policy = Policy((Rule.parse("1d:2d"),), timedelta(days=1), 1, timedelta(0), timedelta(0))
    repo.pass_time(days=5)
    cluster = Cluster()
    for number in range(30):
        cluster.put(b"a", b"%d" % number)
    repo.back_up(cluster)

    def copy_of(key: SigningKey, *, readable: bool) -> RepositoryCopy:
        @contextmanager
        def opened() -> Iterator[Repository]:
            yield repo.opened(readable=readable)

        tools = Tools(repo.clock, repo.entropy, tmp_path, SilentProgress())
        return RepositoryCopy(
            "near", CopyStorage("", "", object_store=False, plain=False), BackupSettings("prod"), policy,
            timedelta(days=30), opened,
            lambda repository: WriterState(tmp_path / key.public[:8], repository.id, LocalDisk(), key), tools,
        )  # fmt: skip

    with copy_of(repo.writer, readable=False).open() as agent:
        check = agent.check_and_mark(repo.now, None)
    assert (check.verified, check.removed, check.points) == (POINTS + 1, 0, POINTS + 1)
    assert not repo.catalogue().expired
    with copy_of(MAINTAINER, readable=True).open_for_maintenance() as maintainer:
        maintainer.maintain(repo.now, rebuild=False, within=timedelta(days=30))
    assert repo.catalogue().expired
    assert {each.writer for each in repo.catalogue().lineages[0].manifests[-1:]} == {MAINTAINER.public}


def test_a_backup_only_role_from_the_start_never_counts_as_maintainer() -> None:
    repo = MaintainedRepository()
    agent, maintainer = repo.repository().trust.writers[0], TrustedWriter(MAINTAINER.public, "maintainer")
    at_first = with_maintainers(repo.catalogue(), (agent, maintainer), {maintainer.key})
    point = repo.back_up(small_history()).manifest
    later = with_maintainers(repo.catalogue(), at_first, {maintainer.key})
    assert later == at_first
    assert not later[0].is_authorized(point.lineage, point.sequence, is_maintenance=True)
