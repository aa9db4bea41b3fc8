"""What changes while somebody looks is not decided by one look."""

from __future__ import annotations

import pytest

from backstay import errors
from backstay.cluster.start_timeouts import ELECTION_SECONDS, after_election
from backstay.errors import BackstayError
from tests.support.snapshot_saves import SteppingClock


def test_a_call_that_needs_quorum_is_retried_while_there_is_no_leader() -> None:
    """The members need a moment to elect a leader after the old one has died."""
    clock = SteppingClock()

    def ask_at(elected: float) -> str:
        if clock.seconds < elected:
            raise errors.CLUSTER_UNAVAILABLE.error("no leader")
        return "members"

    assert after_election(lambda: ask_at(2.0), clock) == "members"
    with pytest.raises(BackstayError):
        after_election(lambda: ask_at(1000.0), clock)
    assert clock.seconds < 2 * ELECTION_SECONDS
