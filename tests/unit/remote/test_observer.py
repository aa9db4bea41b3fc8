"""The hosts answer at different times, while the cluster writes on."""

from dataclasses import dataclass
from typing import Any, cast

import pytest

from backstay.formats.membership import Member
from backstay.recover.host.reachability import PeerSettings
from backstay.remote import links
from backstay.remote.hosts import Hosts
from backstay.remote.recovery import inspection
from backstay.remote.recovery.inspection import HostState, Role
from backstay.remote.recovery.observer import observe_members
from backstay.remote.recovery.request import Request
from backstay.text.values import MemberId
from backstay.verdict.state import EntryId, MemberState, RaftLog, Status
from backstay.verdict.writes import lacks_writes

MEMBERS = tuple(Member(MemberId(number), (f"http://cp{number}:2380",), f"cp{number}") for number in (1, 2, 3))


@dataclass
class Host:
    """Its member has the log index `first` when it is inspected, and `later` afterwards."""

    entry: Member
    status: Status
    first: int
    later: int

    @property
    def name(self) -> str:
        return self.entry.name

    def call(self, function: Any, *_: object) -> object:
        member = MemberState(
            host=self.name,
            name=self.name,
            status=self.status,
            id=self.entry.id,
            cluster_id=7,
            lists=MEMBERS,
            revision=9,
            log=RaftLog(EntryId(2, self.first)),
        )
        return {
            inspection.inspect_host: HostState(role=Role.MEMBER, member=member, settings=PeerSettings(name=self.name)),
            inspection.hash_own_member: None,
            links.connect_to: {},
            inspection.read_log_end: EntryId(2, self.later),
        }[function]


@pytest.mark.parametrize(("later", "is_ahead"), [(61, False), (60, False), (59, True)])
def test_a_slow_member_is_ahead_only_if_the_others_lack_its_entries_afterwards(later: int, is_ahead: bool) -> None:
    first, second, third = MEMBERS
    connected = (
        Host(first, Status.SERVES, 50, later),
        Host(second, Status.SERVES, 50, later),
        Host(third, Status.RUNS, 60, 60),
    )
    hosts = Hosts(
        names=("cp1", "cp2", "cp3"), connected={host.name: cast(Any, host) for host in connected}, unreachable={}
    )

    state = observe_members(hosts, Request()).state

    assert lacks_writes(state, state.members[:2], state.members[2]) == is_ahead
