"""Lists and hashes that only look like a broken cluster, or like a sound one."""

from dataclasses import replace

import pytest

from backstay.doctor import checks
from backstay.doctor.cluster_state import members_of
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import History
from backstay.doctor.live_facts import Answer, Peer
from backstay.doctor.subjects import releases
from backstay.formats.membership import Member
from backstay.verdict.state import ClusterState
from tests.support.incidents.doctor_triggers import codes
from tests.unit.doctor.healthy import facts, hashed, health, live, member


def test_a_member_that_is_listed_twice_is_the_cause_and_the_advice_ends() -> None:
    said = diagnose_with(checks.ALL, facts(live=live([health()], (member(2), member(9)))))
    assert (said.cause, said.proof.evidence.endswith("only 2 is responding")) == ("member-doubled", True)
    assert "doctor" not in said.decision + said.next_command


@pytest.mark.parametrize("runs", [True, False])
@pytest.mark.parametrize(("ids", "cause"), [([2], "none"), ([2, 9], "upgrade-refused")])
def test_former_members_in_the_database_prevent_the_upgrade_to_3_6(ids: list[int], cause: str, runs: bool) -> None:
    history = History(members=tuple(Member(each, ("https://10.0.0.1:2380",)) for each in ids))
    of = facts(release="3.5.35", upgrade_to="3.6", history=history, live=live([health()]) if runs else None)
    assert diagnose_with([releases.upgrade], of).cause == cause


@pytest.mark.parametrize("third_hash", [1, 2])
def test_a_cut_off_host_compares_the_others_at_one_revision(third_hash: int) -> None:
    listed = (member(2), member(3, name="cp3"), member(4, name="cp4"))
    urls = {number: f"https://10.0.0.{number}:2379" for number in (3, 4)}
    peers = (
        Peer(f"cp{n}", "", url, True, Answer(f"cp{n}", url, True, 1, 5000, 9000, listed, n)) for n, url in urls.items()
    )
    of = facts(live=None, peers=tuple(peers), hashes={urls[3]: hashed(1), urls[4]: hashed(third_hash)})
    own, second, third = members_of(of)
    compared = ClusterState(members=(own, replace(second, hash=hashed(7, revision=4500)), third))
    assert ("hashes-differ" in codes(replace(of, compared=compared))) == (third_hash != 1)
