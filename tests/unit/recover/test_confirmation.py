"""What has to be said before a cluster is founded anew: its name, where something is given up, and the votes of other hosts."""

import contextlib
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats.membership import Member
from backstay.formats.wal import Metadata
from backstay.history.heads import KnownState
from backstay.recover import parse_survivor, refuse_unasked, wants_name
from backstay.recover.bootstrap.old_cluster import PresentStore
from backstay.recover.bootstrap.survivors import Survivor
from backstay.recover.first_member import NEVER, VALID_SECONDS, Vote, Voter
from backstay.recover.sources.choice import NO_OTHER_HOSTS
from backstay.recover.votes import votes_of
from backstay.text.values import MemberId, Revision
from backstay.verdict.state import HERE, Data, EntryId, MemberState, Source, Status
from tests.support.incidents.cluster_model import FULL, History, fingerprint
from tests.unit.doctor.healthy import INSTALLATION

NOW = 1_800_000_000
FIRST, SECOND, THIRD = (Member(MemberId(number), (f"http://cp{number}:2380",), f"cp{number}") for number in (1, 2, 3))
ALL_GONE = ("cp2", "cp3")
WAITING = MemberState(host="cp2", name="cp2", status=Status.RUNS, url="http://cp2:2379")


def source(revision: int = 10, *ids: int) -> Any:
    members = tuple(Member(MemberId(number), ()) for number in ids) or (SECOND, THIRD)
    return SimpleNamespace(revision=revision, compact_revision=1, description="the source", members=members)


def serving(member: Member, **answer: Any) -> MemberState:
    return MemberState(host=member.name, name=member.name, status=Status.SERVES, peer_urls=member.peer_urls, **answer)


def facts(**changed: Any) -> Any:
    """What cp1 has found of a cluster of three: nothing runs, and no other host has said anything."""
    found = {
        "cluster_name": "cp1",
        "is_healthy": False,
        "why_healthy": "",
        "has_alarm": False,
        "is_reinstalled": False,
        "running": (),
        "seen": (),
        "disagreeing": (),
        "votes": (),
        "now": NOW,
        "voter": Voter("cp1"),
        "adopts_log": False,
        "agreeing": (),
        "etcd": INSTALLATION,
        "old": SimpleNamespace(own=FIRST, others=(SECOND, THIRD), was_emptied=False, log_owner=Metadata(1, 7)),
        "source": source(),
        "own_data": None,
        "choice": SimpleNamespace(
            is_named=False,
            name="the source",
            own_data=Data.UNKNOWN,
            known=(),
            max_key_loss=0.5,
            elsewhere=NO_OTHER_HOSTS,
        ),
    }
    return SimpleNamespace(**found | changed)


def refused(found: Any, typed: str = "", gone: tuple[str, ...] = ()) -> BackstayError:
    with pytest.raises(BackstayError) as refusal:
        refuse_unasked(found, typed, gone)
    return refusal.value


LINE = "cp2 member=2 cluster=1 last=2,9 revision=10 hash=1 compacted=1 data=whole state=standing-by"
GIVEN_UP = [
    ({"running": (WAITING,)}, errors.MembersRunning.kind),
    ({"disagreeing": ("cp2",), "seen": (parse_survivor(LINE),)}, errors.DirectoryOutdone.kind),
    ({"is_healthy": True, "why_healthy": "it answers"}, errors.ClusterHealthy.kind),
]


@pytest.mark.parametrize(("changed", "kind"), GIVEN_UP, ids=["running", "disagreeing", "healthy"])
def test_giving_up_data_requires_the_name_of_the_cluster(changed: dict[str, Any], kind: errors.ErrorKind) -> None:
    assert not wants_name(facts())
    refuse_unasked(facts(), "", ALL_GONE)
    found = facts(**changed)
    assert wants_name(found)
    assert refused(found, "", ALL_GONE).kind is kind
    refuse_unasked(found, "cp1", ALL_GONE)


@pytest.mark.parametrize(("served", "is_wanted"), [(None, True), (("new",), True), ((), False)])
def test_after_a_break_only_a_cluster_that_is_known_to_be_empty_needs_no_name(
    served: History | None, is_wanted: bool
) -> None:
    held = Source(host=HERE, name="the backup", state=KnownState(fingerprint=fingerprint(FULL)), is_held=True)
    found = facts(is_healthy=True)
    found.choice.known = (held,) if served is None else (held, Source.of_member(HERE, fingerprint(served)))
    assert wants_name(found) is is_wanted


def test_a_host_that_is_called_gone_must_exist() -> None:
    """A slip in a name must not count as the loss of a host."""
    problem = refused(facts(), gone=("cp2", "cp33"))
    assert isinstance(problem, errors.Usage) and "cp33" in problem.what and "cp2, cp3" in problem.why


def test_a_snapshot_is_refused_while_a_host_has_newer_data() -> None:
    def other(revision: int) -> Survivor:
        line = f"cp2 member=7 cluster=1 last=2,9 revision={revision} hash=1 compacted=1 data=whole state=standing-by"
        return parse_survivor(line)

    for revision, is_refused in ((9, False), (10, False), (11, True)):
        found = facts(seen=(other(revision),), source=source(10, 7))
        assert wants_name(found) is is_refused
        if is_refused:
            problem = refused(found, gone=ALL_GONE)
            assert (
                isinstance(problem, errors.DirectoryOutdone)
                and "revision 11, but the snapshot is only at revision 10" in problem.why
            )
        else:
            refuse_unasked(found, "", ALL_GONE)


def test_a_founder_does_not_answer_for_the_old_cluster() -> None:
    votes = (Vote("cp2", "cp1", NOW - 60, has_founded=True),)
    assert "cp2 already belongs to a cluster that is newer" in refused(facts(votes=votes)).why


@pytest.mark.parametrize(
    ("member", "has_founded"), [("a", False), ("b", False), ("c", True)], ids=["present", "earlier", "new"]
)
def test_only_an_id_that_the_cluster_has_never_had_is_that_of_a_founder(member: str, has_founded: bool) -> None:
    """Somebody may have put back a disk from before the last recovery."""
    known = PresentStore(members=(Member(MemberId(0xA), (), "cp2"),), removed=frozenset({MemberId(0xB)}))
    line = f"cp2 member={member} cluster=1 last=2,9 revision=5 hash=1 compacted=-1 data=whole state=bound for=cp1"
    line += " at=20261124T184827Z"
    (vote,) = votes_of([parse_survivor(line)], known)
    assert vote.has_founded is has_founded


def test_two_fresh_lines_without_a_target_host_are_not_called_old() -> None:
    votes = tuple(Vote(name, "", NOW - 60) for name in ALL_GONE)
    problem = refused(facts(votes=votes))
    assert isinstance(problem, errors.MembersUnaccounted)
    assert "on cp2, because `backstay recover --stand-by` was run there without --for" in problem.why
    assert "is valid for only" not in problem.why


def test_a_majority_is_offered_only_where_more_than_one_vote_is_missing() -> None:
    enough = "a majority of the members, including this host, is enough"
    assert enough in refused(facts()).next_step
    assert enough not in refused(facts(), gone=("cp3",)).next_step


def test_all_hosts_must_agree_only_after_a_standby_without_a_target_host() -> None:
    others = tuple(Member(MemberId(number), (f"http://cp{number}:2380",), f"cp{number}") for number in range(2, 6))
    voted = facts(old=SimpleNamespace(own=FIRST, others=others), votes=(Vote("cp2", "cp1", NOW - 60),))
    everybody = "a --seen option is required from every other host"
    assert everybody not in refused(voted).why
    voted.voter = Voter("cp1", is_open=True)
    assert everybody in refused(voted).why


@pytest.mark.parametrize(("revisions", "is_emptied"), [((2,), False), ((1,), True), ((1, 1000), False)])
def test_members_that_serve_are_to_be_joined_unless_their_disks_were_emptied(
    revisions: tuple[int, ...], is_emptied: bool
) -> None:
    found = facts(running=(WAITING, *(serving(SECOND, revision=each) for each in revisions)), source=source(1000))
    problem = refused(found, gone=ALL_GONE)
    assert isinstance(problem, errors.ClusterHealthy)
    assert ("--join" in problem.next_step) is not is_emptied


@pytest.mark.parametrize(
    ("lists", "cluster", "is_own"), [({1, 2, 3}, 7, True), ({9, 2, 3}, 7, False), ({1, 2, 3}, 8, False)]
)
def test_the_typed_name_ends_only_the_cluster_of_this_member(lists: set[int], cluster: int, is_own: bool) -> None:
    listed = tuple(Member(MemberId(number), ()) for number in lists)
    running = tuple(serving(member, lists=listed, cluster_id=cluster, revision=50) for member in (SECOND, THIRD))
    assert ("--cluster-name" in refused(facts(running=running)).next_step) is is_own
    with contextlib.nullcontext() if is_own else pytest.raises(errors.ClusterHealthy):
        refuse_unasked(facts(running=running), "cp1", ())


def test_a_host_that_voted_for_another_host_does_not_bootstrap() -> None:
    """That one may have founded the cluster with the vote."""
    found = facts(voter=Voter("cp1", NOW - 60, "cp2"), votes=(Vote("cp3", "cp1", NOW - 30),))
    assert refused(found).kind is errors.HostBound.kind
    refuse_unasked(found, "", ("cp2",))


@pytest.mark.parametrize(
    ("vote", "fact", "voted_at"),
    [
        (Vote("cp2", "cp3", NOW - 60), "cp3", NEVER),
        (Vote("cp2", "cp1", NOW - VALID_SECONDS - 1), f"{VALID_SECONDS // 60} minutes", NEVER),
        (Vote("cp2", "cp1", NOW + VALID_SECONDS + 1), f"{VALID_SECONDS // 60} minutes", NEVER),
        (Vote("cp2", "cp1", NOW - 60), "cp2", NOW - 60),
    ],
    ids=["for another", "old", "from the future", "given up"],
)
def test_the_reason_why_a_vote_does_not_count_is_named(vote: Vote, fact: str, voted_at: int) -> None:
    problem = refused(facts(votes=(vote,), voter=Voter("cp1", voted_at)))
    assert isinstance(problem, errors.MembersUnaccounted)
    assert fact in problem.why and "--for" not in problem.why
    assert ("--look" in problem.next_step) == (vote.at <= voted_at), "only this host's line can date a new vote later"


def test_a_line_without_a_time_is_not_a_vote() -> None:
    """Such a vote would never expire."""
    line = "cp2 member=a cluster=1 last=2,9 revision=5 hash=1 compacted=-1 data=whole state=standing-by"
    assert votes_of([parse_survivor(line)], PresentStore()) == ()


def survivor(member: int, index: int, revision: int = 10, founder: str = "") -> Survivor:
    """The line of cp2, whose member has this id."""
    vote = f" for={founder}" if founder else ""
    return parse_survivor(
        f"cp2 member={member:x} cluster=1 last=2,{index} revision={revision} hash=1 compacted=1 data=whole "
        f"state=standing-by{vote}"
    )


@pytest.mark.parametrize(
    ("other", "gone", "founds"),
    [
        (survivor(3, 9), (), True),
        (survivor(7, 9), (), False),  # a higher id than that of this host
        (survivor(3, 8), (), False),  # less data
        (survivor(3, 9, founder="cp1"), (), False),
        (survivor(3, 9), ("cp2",), False),
    ],
)
def test_among_members_with_equal_data_the_lowest_id_bootstraps(
    other: Survivor, gone: tuple[str, ...], founds: bool
) -> None:
    found = facts(
        adopts_log=True,
        last_entry=EntryId(2, 9),
        seen=(other,),
        old=SimpleNamespace(others=(SECOND, THIRD), own=Member(MemberId(5), FIRST.peer_urls, FIRST.name)),
        source=source(10, 3, 5, 7),
    )
    problem = refused(found, gone=gone)
    assert isinstance(problem, errors.MembersUnaccounted)
    assert ("--for cp2" in problem.next_step) is founds


@pytest.mark.parametrize(
    ("other", "is_better"),
    [
        (survivor(7, 9), False),
        (survivor(7, 10), True),
        (survivor(7, 10, revision=9), True),  # not everything was flushed
        (survivor(8, 10, revision=9), False),  # from before the cluster was recovered
        (survivor(8, 10, revision=10), True),
    ],
)
def test_a_directory_is_refused_while_a_host_has_a_longer_log_of_the_same_cluster(
    other: Survivor, is_better: bool
) -> None:
    found = facts(adopts_log=True, last_entry=EntryId(2, 9), seen=(other,), source=source(10, 7))
    assert wants_name(found) is is_better
    if is_better:
        assert refused(found, gone=ALL_GONE).kind is errors.DirectoryOutdone.kind
    else:
        refuse_unasked(found, "", ALL_GONE)


@pytest.mark.parametrize("is_named", [False, True])
def test_a_longer_log_beside_a_damaged_database_counts_also_if_the_directory_is_named(is_named: bool) -> None:
    seen = (replace(survivor(7, 10), data="damaged", revision=Revision(0)),)
    found = facts(adopts_log=True, last_entry=EntryId(2, 9), seen=seen, source=source(10, 7))
    found.choice.is_named = is_named
    assert refused(found, gone=ALL_GONE).kind is errors.DirectoryOutdone.kind


def test_the_long_log_of_an_emptied_member_is_not_the_better_data() -> None:
    found = facts(adopts_log=True, last_entry=EntryId(2, 9), seen=(survivor(7, 50, revision=1),), source=source(10, 7))
    refuse_unasked(found, "", ALL_GONE)


def test_a_shorter_log_with_more_revisions_has_another_history() -> None:
    found = facts(adopts_log=True, last_entry=EntryId(2, 50), seen=(survivor(7, 9, revision=101),), source=source(3, 7))
    assert "conflicts with the data on cp2" in refused(found, gone=ALL_GONE).what


def test_a_majority_is_not_enough_after_a_standby_without_a_target_host() -> None:
    assert "a majority of the members" not in refused(facts(voter=Voter("cp1", is_open=True))).next_step


@pytest.mark.parametrize("data", ["revision=0 data=damaged log=whole", "revision=11 data=whole"])
def test_a_backup_gives_way_to_a_longer_log_but_two_hosts_never_to_each_other(data: str) -> None:
    other = parse_survivor(f"cp2 member=2 cluster=1 last=2,9 hash=1 compacted=1 {data} state=standing-by")
    assert "on cp2 instead" in refused(facts(seen=(other,)), gone=ALL_GONE).next_step
    assert not wants_name(facts(seen=(other,), own_data=other))
