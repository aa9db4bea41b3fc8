"""A corrupt backup is retried like a failed one, and a drill that could not run proves nothing."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.backups.agent.due import plans_of
from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.objectives import Promised, promised
from backstay.backups.agent.repository_state import failed_verification
from backstay.policy.schedule import Run
from backstay.policy.tiers import BUILT_IN
from backstay.repository.notes.verification_results import Fact, PointFact

NOW = datetime(2026, 12, 24, 12, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
PROMISED: Promised = promised("shop", "", max(BUILT_IN.values(), key=lambda tier: tier.rpo.length))


def fact(level: str, wanted: str, engine: str = "backstay 1") -> Fact:
    return Fact(NOW, engine, (PointFact("a", 1, level, wanted),))


@pytest.mark.parametrize(
    ("facts", "is_corrupt"),
    [
        pytest.param([fact("listed", "intact")], True, id="failed verification"),
        pytest.param([fact("listed", "intact"), fact("intact", "intact")], False, id="repaired"),
        pytest.param([fact("listed", "drilled")], True, id="drill could not restore"),
        pytest.param([fact("listed", "drilled"), fact("intact", "intact")], False, id="repaired after a drill"),
        pytest.param([fact("rebuilt", "drilled", "backstay 1, etcd 3.7")], True, id="etcd served other data"),
        pytest.param([fact("rebuilt", "drilled")], False, id="etcd did not start"),
        pytest.param([fact("rebuilt", "rebuilt")], False, id="no etcd binary"),
    ],
)
def test_evidence_of_corruption(facts: list[Fact], is_corrupt: bool) -> None:
    assert failed_verification(facts) == ({"a-1"} if is_corrupt else set())


def next_start(memory: CopyMemory, now: datetime) -> datetime:
    return plans_of(PROMISED, {"near": memory}, now)["near"].start


def test_a_file_that_many_backups_share_makes_one_backup_due_at_once() -> None:
    times = [NOW - hours * 60 * MINUTE for hours in (50, 26, 2)]
    memory = CopyMemory(runs=tuple(Run(time, time + MINUTE, good=True) for time in times))
    marked = memory.without_corrupt(None, times)
    assert next_start(memory, NOW) > NOW >= next_start(marked, NOW)
    assert (marked.last_good, marked.failures) == (None, 1)
    assert marked.without_corrupt(None, times) == marked


def test_the_pause_grows_while_each_replacement_is_corrupt_too() -> None:
    good, time, corrupt, pauses = NOW - 600 * MINUTE, NOW, list[datetime](), list[timedelta]()
    memory = CopyMemory(runs=(Run(good, good, good=True),))
    for _ in range(9):
        corrupt.append(time)
        memory = memory.after(Run(time, time, good=True), "").without_corrupt(good, corrupt)
        pauses.append(next_start(memory, time) - time)
        time += pauses[-1]
    assert pauses == sorted(pauses)
    assert pauses[0] <= MINUTE
    assert pauses[-1] > 60 * MINUTE


def test_a_later_good_backup_needs_no_replacement() -> None:
    memory = CopyMemory(runs=(Run(NOW, NOW, good=True),))
    assert memory.without_corrupt(None, [NOW - MINUTE]) == memory
