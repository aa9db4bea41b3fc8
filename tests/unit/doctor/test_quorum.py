"""A lost quorum is described by what is known: who runs, who does not, and since when."""

import pytest

from backstay.doctor.live_facts import Peer
from backstay.doctor.subjects import quorum
from tests.unit.doctor.healthy import facts, log_of, peer

CP2, CP3 = peer("cp2", "https://10.0.0.2:2379"), peer("cp3", "https://10.0.0.3:2379")
RUNNING = peer("cp3", "https://10.0.0.3:2379", listens=True)
ELECTION = '{{"ts":"2026-12-24T14:{}:27.619+0100","msg":"f074 is starting a new election at term 9"}}'
ELECTED = '{"ts":"2026-12-24T14:02:27.619+0100","msg":"raft.node: f074 elected leader 9c11 at term 8"}'
WORDS = log_of("log", (ELECTION.format("01"), ELECTED, ELECTION.format("04"), ELECTION.format("05")))


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ((), "The cluster has lost quorum (since at least 2026-12-24 13:04 UTC): too few members are running"),
        (
            (CP2, CP3),
            "This member has lost quorum (since at least 2026-12-24 13:04 UTC). The cluster needs 2 of its 3 members: "
            "this member is running, cp2 (10.0.0.2) and cp3 (10.0.0.3) are not responding",
        ),
        (
            (RUNNING,),
            "2 of 2 members are running but have no leader (since at least 2026-12-24 13:04 UTC): "
            "they may be overloaded or unable to reach each other",
        ),
    ],
    ids=["alone", "two are silent", "all run"],
)
def test_the_summary_names_reachable_and_unreachable_members(others: tuple[Peer, ...], expected: str) -> None:
    assert quorum.lost.summary(facts(peers=others, log=WORDS)) == expected
