"""Read the member list from a data directory's Raft snapshot and WAL."""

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
"""Byte patterns that identify a WAL entry in which a member publishes its attributes. They are the request path used by
the v2 API and the protobuf tag of `cluster_member_attr_set`.
"""
_LONGEST_PUBLICATION = 4096


def members_in_log(member_directory: Path, log_directory: Path) -> tuple[Member, ...]:
    """Return the voting members according to the latest Raft snapshot and the WAL, for use when the database is
    corrupt. The result is empty if neither lists any.
    """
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
    # A member that has never started has no name, so use its peer host name instead.
    named = (
        replace(one, name=one.name or urlsplit(one.peer_urls[0]).hostname or "")
        for one in members.values()
        if one.peer_urls
    )
    return tuple(member for member in named if not member.is_learner)


def _may_publish(data: bytes) -> bool:
    """Check cheaply whether an entry might publish member attributes, to avoid decoding client writes."""
    return len(data) < _LONGEST_PUBLICATION and any(mark in data for mark in _PUBLICATION_MARKS)


def _publish(data: bytes, members: dict[MemberId, Member]) -> None:
    """Apply the request with which a member publishes its name each time it starts."""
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
    elif change.member is not None:
        # A promotion does not include peer URLs, and a learner has no name until it starts.
        urls = change.member.peer_urls or (before.peer_urls if before else ())
        members[change.node_id] = replace(before or change.member, peer_urls=urls, is_learner=change.member.is_learner)
