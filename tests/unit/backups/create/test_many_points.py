"""What is done with all points of a repository grows as they do, not with their square: steps are counted, not seconds."""

import os
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.restore.verify import verify
from backstay.backups.retention.plan import make_plan
from backstay.backups.retention.sweep import ClusterPolicy, plan_sweep
from backstay.policy.retention.policy import Policy, Rule
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.notes.verification_results import read_facts
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import read_holds
from backstay.snapshot.verification_level import Level
from backstay.telemetry import SilentProgress
from tests.support.backups.many_points import LargeRepository, growth

pytestmark = pytest.mark.slow

POLICY = Policy((Rule.parse("1h:30d"),), timedelta(days=3), 1)


def check(crowd: LargeRepository, repository: Repository) -> None:
    catalogue = read_catalogue(repository)
    verify(
        repository, catalogue, catalogue.points, Level.LISTED,
        spill=Path(os.devnull), entropy=crowd.entropy, progress=SilentProgress(),
    )  # fmt: skip


def plan(crowd: LargeRepository, repository: Repository) -> None:
    make_plan(
        repository, read_catalogue(repository), read_facts(repository), read_holds(repository), POLICY,
        now=crowd.now, readable=lambda point: readable_facts(repository, point),
    )  # fmt: skip


def sweep(crowd: LargeRepository, repository: Repository) -> None:
    plan_sweep(repository, now=crowd.now, policies=[ClusterPolicy(POLICY)])


@pytest.mark.parametrize("act", [check, plan, sweep])
def test_four_times_the_points_are_four_times_the_work(act: Callable[[LargeRepository, Repository], object]) -> None:
    assert growth(act) < 4.4
