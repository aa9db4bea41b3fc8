"""One pass over the records proves every level: it finds the mistakes of a writer that the restored file does not show."""

import contextlib
import os
from collections.abc import Callable, Hashable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from backstay.backups.restore.drill import DrillReport
from backstay.backups.restore.drill_backup import drill_point
from backstay.backups.restore.verify import verify
from backstay.backups.restore.verify_levels import PointVerification
from backstay.cluster.etcd_binary import find_etcd
from backstay.durable import LocalDisk
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.points import writer
from backstay.repository.points.source import NEWEST, PUT, Classification
from backstay.runtime.clock import SystemClock
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster, SampleRepository
from tests.support.harness.native_twins import without_extension
from tests.support.harness.peers import Peer

Mistake = Callable[[Classification], Classification]


def with_flags(*flags: int) -> Mistake:
    """Only a record with NEWEST and PUT gets into the base. The others get into the history."""
    return lambda found: replace(found, flags=bytearray((*flags, *found.flags[len(flags) :])))


MISTAKES: dict[str, Mistake] = {
    "digest of the records": lambda found: replace(found, records_digest="1" * 64),
    "digest of the state": lambda found: replace(found, state_digest="1" * 64),
    "a live key only in the history": with_flags(PUT, PUT, PUT, NEWEST),
    "an old value in the base": with_flags(NEWEST | PUT, PUT, PUT, NEWEST),
    "a deleted key in the base": with_flags(PUT, NEWEST | PUT, NEWEST | PUT, NEWEST),
}


@pytest.fixture(params=["extension", "python"], autouse=True)
def implementation(request: pytest.FixtureRequest) -> Iterator[None]:
    with without_extension() if request.param == "python" else contextlib.nullcontext():
        yield


def history() -> Cluster:
    cluster = Cluster()
    cluster.put(b"changed", b"old")
    cluster.put(b"changed", b"new")
    cluster.put(b"deleted", b"1")
    cluster.delete(b"deleted")
    cluster.put(b"last", b"1")
    return cluster


def backed_up(cluster: Cluster, spill: Path, mistake: Mistake = lambda found: found) -> SampleRepository:
    repo, right = SampleRepository(spill=spill), writer._back_up
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(writer, "_back_up", lambda to, source, found, *rest: right(to, source, mistake(found), *rest))
        repo.back_up(cluster)
    return repo


def verified(repo: SampleRepository, level: Level, **drilling: Any) -> PointVerification:
    repository, tools = repo.repository(), {"entropy": os.urandom, "progress": SilentProgress()}
    drill = partial(
        drill_point,
        scratch=repo.spill,
        user="",
        password="",
        disk=LocalDisk(),
        clock=SystemClock(),
        **tools,
        **drilling,
    )
    catalogue = read_catalogue(repository)
    result = verify(
        repository, catalogue, catalogue.points, level, spill=repo.spill, drill=drill if drilling else None, **tools
    )
    return result.points[-1]


def assert_incoherent(repo: SampleRepository) -> None:
    for found in (
        verified(repo, Level.COHERENT),
        verified(repo, Level.REBUILT),
        verified(repo, Level.REBUILT, program=None),
    ):
        assert (found.level, [finding.code for finding in found.findings]) == ("authentic", ["point-incoherent"])


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_that_the_file_does_not_show_is_found_at_each_level(mistake: str, tmp_path: Path) -> None:
    assert_incoherent(backed_up(history(), tmp_path, MISTAKES[mistake]))


def test_a_missing_revision_is_found_at_each_level(tmp_path: Path) -> None:
    cluster = history()
    cluster.revision += 1
    cluster.put(b"after the gap", b"1")
    assert_incoherent(backed_up(cluster, tmp_path))


def test_only_a_sound_copy_of_the_served_file_is_spared_its_etcd(tmp_path: Path, newest_peer: Peer) -> None:
    served: dict[Hashable, DrillReport] = {}
    drilled = partial(verified, level=Level.REBUILT, program=find_etcd(newest_peer.etcd, ""), served=served)
    first = drilled(backed_up(history(), tmp_path))
    assert (first.level, first.server) == ("drilled", f"etcd {newest_peer.version}")
    second = drilled(backed_up(history(), tmp_path))
    assert (second.level, second.server) == ("drilled", f"{first.server} on an identical file")
    assert {drilled(backed_up(history(), tmp_path, mistake)).level for mistake in MISTAKES.values()} == {"authentic"}
    later = history()
    later.put(b"last", b"2")
    assert drilled(backed_up(later, tmp_path)).server == first.server
