"""The source lists cp1 and cp2. cp3 has joined later, and then all disks were emptied."""

import pytest

from backstay.formats.membership import Member
from backstay.recover import parse_survivor
from backstay.recover.bootstrap import old_cluster
from backstay.recover.bootstrap.old_cluster import OldCluster, still_belongs, with_remembered
from backstay.runtime.clock import SystemClock
from backstay.text.values import MemberId
from backstay.verdict.state import MemberState, Status

FIRST, SECOND, THIRD = (Member(MemberId(number), (f"https://cp{number}:2380",), f"cp{number}") for number in (1, 2, 3))
OLD = OldCluster(own=FIRST, others=(SECOND,), fence=None, was_emptied=True)
LINE = "{} member=3 cluster=9 last=2,7 revision=1 hash=1 compacted=-1 data=whole state=bound for={} at=20300101T000000Z"


@pytest.mark.parametrize("remembered", [(), (THIRD,)], ids=["unknown", "remembered"])
@pytest.mark.parametrize(("founder", "joining"), [("cp1", ["cp2", "cp3"]), ("cp2", ["cp2"])])
def test_a_host_that_stands_by_for_this_one_has_to_join_but_is_no_voter(
    remembered: tuple[Member, ...], founder: str, joining: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(old_cluster, "who_runs", lambda *_: ())
    seen = [parse_survivor(LINE.format(*vote)) for vote in (("cp1", "cp1"), ("cp2", "cp1"), ("cp3", founder))]
    old = with_remembered(OLD, remembered, (), seen, None, SystemClock())
    assert [member.name for member in old.joining] == joining
    assert old.others == (SECOND,)


@pytest.mark.parametrize(("former", "others"), [((), (SECOND, THIRD)), (("cp3",), (SECOND,))])
def test_a_remembered_member_that_runs_alone_belongs_unless_it_has_left(
    former: tuple[str, ...], others: tuple[Member, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        old_cluster, "who_runs", lambda *_: (MemberState(host="cp3", name="cp3", status=Status.SERVES, lists=(THIRD,)),)
    )
    assert with_remembered(OLD, (THIRD,), former, (), None, SystemClock()).others == others


@pytest.mark.parametrize(
    ("lists", "is_alone", "belongs"),
    [
        (["cp1", "cp2"], False, True),
        (["cp2"], True, True),
        (["cp2", "cp3"], True, True),
        (["cp2", "cp3"], False, False),
        (["cp2", "stranger"], True, False),
        ([], True, False),
    ],
)
def test_emptied_hosts_that_have_joined_each_other_belong_with_the_one_that_is_still_alone(
    lists: list[str], is_alone: bool, belongs: bool
) -> None:
    assert still_belongs(lists, "cp1", {"cp1", "cp2", "cp3"}, is_alone=is_alone) is belongs
