"""What each adversary of docs/adversaries.md can read, change and delete, where no other test says so already."""

from datetime import timedelta
from pathlib import Path

import pytest

from backstay import errors
from backstay.backups.agent.destination import CheckResult, with_vanished_finding
from backstay.backups.agent.status import judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.backups.retention.policy_check import disputed_points
from backstay.blobs.interface import Content
from backstay.crypto.object_encryption import EpochId
from backstay.errors import BackstayError, ExitStatus
from backstay.policy.retention.policy import Policy, Rule
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.lineage.catalogue import facts_of, read_catalogue
from backstay.repository.repository import open_repository
from tests.support.backups.copy_states import sample_state
from tests.support.backups.forged_commits import Forger
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import CANARY, SampleRepository, small_history
from tests.support.services.memory_store import MemoryStore

MONTH = Policy((Rule.parse("15m:30d"),), timedelta(days=30))


def backed_up(repo: SampleRepository, count: int = 3) -> SampleRepository:
    cluster = small_history()
    for number in range(count):
        repo.back_up(cluster)
        cluster.put(b"number", b"%d" % number)
    return repo


def test_the_thief_of_a_storage_reads_neither_keys_nor_values() -> None:
    repo = backed_up(SampleRepository())
    stored = {blob.name: b"".join(repo.store.get(blob.name)) for blob in repo.store.list()}
    planted = (CANARY, b"/registry/secrets", repo.operator.secret.encode(), repo.writer.as_text().encode())
    assert not [name for name, data in stored.items() for each in planted if each in data or each.decode() in name]


def test_a_signing_key_opens_nothing(tmp_path: Path) -> None:
    repo = MaintainedRepository(spill=tmp_path)
    backed_up(repo)
    repository = open_repository(repo.store, ())
    for point in read_catalogue(repository).points:
        with pytest.raises(BackstayError) as raised:
            facts_of(repository, point)
        assert isinstance(raised.value, errors.KeyUnavailable)
    with pytest.raises(BackstayError) as raised:
        Forger(repo, repo.writer).repository.key_of(EpochId(20261125, bytes(8)), "it")
    assert isinstance(raised.value, errors.KeyUnavailable)


class LossyStore(MemoryStore):
    """Says that every object is stored, and keeps no run."""

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        size = super().put(name, content, create_only=create_only)
        if name.startswith("runs/"):
            self.delete(name)
        return size


def test_a_storage_that_drops_writes_is_detected_before_the_commit() -> None:
    repo = SampleRepository(LossyStore())
    with pytest.raises(BackstayError) as raised:
        repo.back_up(small_history())
    assert isinstance(raised.value, errors.ObjectMissing)
    assert repo.catalogue().points == ()


def test_backups_marked_by_a_thief_are_reported_by_status_metrics_and_runs(tmp_path: Path) -> None:
    repo = MaintainedRepository(spill=tmp_path)
    backed_up(repo)
    repository = repo.opened()
    assert not disputed_points(repository, read_catalogue(repository), [], MONTH, repo.now, cluster="prod")
    Forger(repo, repo.writer).sweep(repo.catalogue().points)
    disputed = disputed_points(repository, read_catalogue(repository), [], MONTH, repo.now, cluster="prod")
    assert len(disputed) == 3
    nowhere = CopyStorage("", "", object_store=False, plain=False)
    look = sample_state("", repo.now, None, None, points=0, disputed=len(disputed))
    standing = judge("prod", None, [CopyStatus("near", "repository", "/srv", nowhere, look)], repo.now)
    assert [each.code for each in standing.findings] == ["points-disputed"]
    assert standing.exit_status is ExitStatus.WARNINGS
    assert [each.code for each in with_vanished_finding(CheckResult(points=0), 3).findings] == ["points-vanished"]
    assert not with_vanished_finding(CheckResult(points=80), 100).findings
