"""Reads the list of members from a data directory's raft snapshot and log."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from backstay.errors import BackstayError, FormatError
from backstay.formats import raft_snapshot, requests
from backstay.formats.membership import Member
from backstay.formats.raft import ConfChange, ConfChangeType, EntryType, decode_conf_change
from backstay.runtime import file_status
from backstay.store.apply import cluster
from backstay.store.durable.wal_replay import copied, read_segments
from backstay.store.request_errors import Refused
from backstay.store.state import Membership
from backstay.text.values import MemberId

_PUBLICATION_MARKS = (b"/attributes", b"\xaa\x51")
"""The path of the v2 request, and the tag of the field `cluster_member_attr_set`."""
_LONGEST_PUBLICATION = 4096


def members_in_log(member_directory: Path, log_directory: Path) -> tuple[Member, ...]:
    """The voters of a directory whose database is damaged, by its newest raft snapshot and its log; empty if neither has them."""
    members: dict[MemberId, Member] = {}
    index = 0
    for path in sorted(file_status.glob(member_directory / "snap", "*.snap"), reverse=True):
        with suppress(FormatError, OSError):
            snapshot = raft_snapshot.decode_file(path.read_bytes())
            members = {member.id: member for member in raft_snapshot.decode_v2_store(snapshot.data).members}
            index = snapshot.index
            break
    with suppress(BackstayError, OSError):
        for entry in read_segments(log_directory, index, newest=copied).entries:
            if entry.kind is EntryType.CONF_CHANGE and entry.index > index:
                _apply(decode_conf_change(entry.data), members)
            elif entry.kind is EntryType.NORMAL and entry.index > index and _may_publish(entry.data):
                _publish(entry.data, members)
    # A member that has never started has no name.
    named = (
        replace(one, name=one.name or urlsplit(one.peer_urls[0]).hostname or "")
        for one in members.values()
        if one.peer_urls
    )
    return tuple(member for member in named if not member.is_learner)


def _may_publish(data: bytes) -> bool:
    """Spares decoding the writes of clients."""
    return len(data) < _LONGEST_PUBLICATION and any(mark in data for mark in _PUBLICATION_MARKS)


def _publish(data: bytes, members: dict[MemberId, Member]) -> None:
    """A member publishes its name at each start."""
    with suppress(FormatError, Refused):
        request = requests.decode_request(data).body
        if isinstance(request, requests.MemberAttributesSet):
            cluster.set_attributes(Membership(members), request)
        elif isinstance(request, requests.V2Request):
            cluster.apply_v2(Membership(members), request)


def _apply(change: ConfChange, members: dict[MemberId, Member]) -> None:
    before = members.get(change.node_id)
    if change.kind is ConfChangeType.REMOVE_NODE:
        members.pop(change.node_id, None)
    elif change.member is not None:  # a promotion has no addresses, and a learner gets its name only when it starts
        urls = change.member.peer_urls or (before.peer_urls if before else ())
        members[change.node_id] = replace(before or change.member, peer_urls=urls, is_learner=change.member.is_learner)
