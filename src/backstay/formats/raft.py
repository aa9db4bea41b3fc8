"""Encodes and decodes the Raft messages in the WAL: entries, hard state and configuration changes (etcd-files sections
6.4, 6.5).

    Entry               1 type: 0 normal, 1 ConfChange, 2 ConfChangeV2    2 term    3 index    4 data (absent when empty)
    HardState           1 term    2 vote    3 commit
    ConfChange          1 id    2 type: 0 add, 1 remove, 2 update, 3 add learner    3 node id    4 context
    ConfChangeV2        1 transition    2 repeated { 1 type    2 node id }    3 context
    ConfState           1 voters    2 learners    3 voters_outgoing    4 learners_next (one tag per id)    5 auto_leave

The context of a ConfChange is a member in JSON (see `formats.membership`), with an optional `isPromote` field.

    08 01 10 01 18 01 22 62 ..                             Entry {ConfChange, term 1, index 1, 0x62 bytes of data}
    08 00 10 00 18 cdd2918bd2b881cf8e01 22 51 7b 22 69 ..  ConfChange {0, add, node 8e9e05c52164694d, {"i...}
    08 01 10 cdd2918bd2b881cf8e01 18 01                    HardState {term 1, vote 8e9e05c52164694d, commit 1}

Up to 3.6, etcd writes every scalar, even if it is zero. This module does the same, because every release can read
explicit zeros. etcd 3.7 omits fields that were never set, so the decoders treat an absent field as zero.
"""

import re
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import membership, protowire
from backstay.formats.membership import ConfState, Member
from backstay.formats.protowire import BYTES, VARINT
from backstay.text.values import MemberId


class EntryType(IntEnum):
    """The type of a Raft log entry."""

    NORMAL = 0
    CONF_CHANGE = 1
    CONF_CHANGE_V2 = 2


class LogEntry(NamedTuple):
    """A Raft log entry. In a normal entry, `data` is a request (see `formats.requests`), except in a new leader's first
    entry, where it is empty.
    """

    term: int
    index: int  # type: ignore[assignment]  # hides tuple.index(), which is not used
    kind: EntryType
    data: bytes


class HardState(NamedTuple):
    """The Raft state that must be persisted. `vote` is 0 if the member has not voted in this term."""

    term: int
    vote: int
    commit: int


class ConfChangeType(IntEnum):
    """The type of a Raft configuration change."""

    ADD_NODE = 0
    REMOVE_NODE = 1
    UPDATE_NODE = 2
    ADD_LEARNER = 3


@dataclass(frozen=True, slots=True)
class ConfChange:
    """A Raft configuration change. `member` is None if the change has no context, as in a removal.

    `is_promote` is None if the context has no `isPromote` field, as in a change from cluster bootstrap or a restore.
    """

    kind: ConfChangeType
    node_id: MemberId
    member: Member | None = None
    is_promote: bool | None = None
    id: int = 0


class ConfChangeStep(NamedTuple):
    """The change to a single node within a `ConfChangeV2`."""

    kind: ConfChangeType
    node_id: MemberId


@dataclass(frozen=True, slots=True)
class ConfChangeV2:
    """A configuration change that affects several nodes at once. etcd defines this message but never writes it, so
    `context` is not decoded.
    """

    steps: tuple[ConfChangeStep, ...]
    transition: int = 0
    context: bytes = b""


def encode_entry(entry: LogEntry) -> bytes:
    """Encode a `raftpb.Entry`."""
    return (
        protowire.int_field(1, entry.kind)
        + protowire.int_field(2, entry.term)
        + protowire.int_field(3, entry.index)
        + protowire.optional_bytes(4, entry.data)
    )


def decode_entry(data: bytes) -> LogEntry:
    """Decode a `raftpb.Entry`. Raises `FormatError` if it is malformed."""
    usual = _USUAL_ENTRY.match(data)
    if usual is not None and usual.end() + protowire.whole_varint(usual[3]) == len(data):
        term, index = protowire.whole_varint(usual[1]), protowire.whole_varint(usual[2])
        return LogEntry(term, index, EntryType.NORMAL, data[usual.end() :])
    numbers, content = [0, 0, 0, 0], b""
    for number, value in fields(data, _ENTRY_FIELDS, "entry"):
        if isinstance(value, bytes):
            content = value
        else:
            numbers[number] = value
    kind = _KINDS_OF_ENTRY.get(numbers[1])
    if kind is None:
        raise FormatError(f"unknown entry type {numbers[1]}", offset=0)
    return LogEntry(numbers[2], numbers[3], kind, content)


def encode_hard_state(state: HardState) -> bytes:
    """Encode a `raftpb.HardState`."""
    return (
        protowire.int_field(1, state.term) + protowire.int_field(2, state.vote) + protowire.int_field(3, state.commit)
    )


def decode_hard_state(data: bytes) -> HardState:
    """Decode a `raftpb.HardState`. Raises `FormatError` if it is malformed."""
    numbers = [0, 0, 0, 0]
    for number, value in fields(data, _HARD_STATE_FIELDS, "hard state"):
        assert isinstance(value, int)
        numbers[number] = value
    return HardState(numbers[1], numbers[2], numbers[3])


def encode_conf_change(change: ConfChange) -> bytes:
    """Encode a `raftpb.ConfChange` as the payload of a Raft log entry."""
    context = b""
    if change.member is not None:
        json_fields = membership.member_fields(change.member)
        if change.is_promote is not None:
            json_fields["isPromote"] = change.is_promote
        context = membership.go_json(json_fields)
    return (
        protowire.int_field(1, change.id)
        + protowire.int_field(2, change.kind)
        + protowire.int_field(3, change.node_id)
        + protowire.optional_bytes(4, context)
    )


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode a `raftpb.ConfChange`, including the member in its context. Raises `FormatError` if it is malformed."""
    numbers, context = [0, 0, 0, 0], b""
    for number, value in fields(data, _CONF_CHANGE_FIELDS, "configuration change"):
        if isinstance(value, bytes):
            context = value
        else:
            numbers[number] = value
    member, is_promote = None, None
    if context:
        json_fields = membership.parse_object(context, "context of a configuration change")
        member = membership.member_from_fields(json_fields)
        if "isPromote" in json_fields:
            is_promote = membership.read_flag(json_fields, "isPromote")
    return ConfChange(_change_kind(numbers[2]), MemberId(numbers[3]), member, is_promote, numbers[1])


def decode_conf_change_v2(data: bytes) -> ConfChangeV2:
    """Decode a `raftpb.ConfChangeV2`. Raises `FormatError` if it is malformed."""
    transition, context, steps = 0, b"", []
    for number, value in fields(data, {1: VARINT, 2: BYTES, 3: BYTES}, "configuration change"):
        if isinstance(value, int):
            transition = value
        elif number == 2:
            step = [0, 0, 0]
            for inner, inner_value in fields(value, {1: VARINT, 2: VARINT}, "step of a configuration change"):
                assert isinstance(inner_value, int)
                step[inner] = inner_value
            steps.append(ConfChangeStep(_change_kind(step[1]), MemberId(step[2])))
        else:
            context = value
    return ConfChangeV2(tuple(steps), transition, context)


def encode_conf_state(state: ConfState) -> bytes:
    """Encode a `raftpb.ConfState`, as used in WAL snapshot records and `.snap` files."""
    groups = (state.voters, state.learners, state.voters_outgoing, state.learners_next)
    return b"".join(
        protowire.int_field(number, identifier) for number, group in enumerate(groups, start=1) for identifier in group
    ) + protowire.int_field(5, int(state.auto_leave))


def decode_conf_state(data: bytes) -> ConfState:
    """Decode a `raftpb.ConfState` with packed or unpacked lists. Raises `FormatError` if it is malformed."""
    groups: dict[int, list[MemberId]] = {1: [], 2: [], 3: [], 4: []}
    auto_leave = False
    for number, wire_type, value in protowire.read_fields(data):
        if number == 5 and wire_type == VARINT:
            auto_leave = bool(value)
        elif number in groups and wire_type == VARINT and isinstance(value, int):
            groups[number].append(MemberId(value))
        elif number in groups and isinstance(value, bytes):
            position = 0
            while position < len(value):
                identifier, position = protowire.read_varint(value, position, len(value))
                groups[number].append(MemberId(identifier))
        elif number <= 5:
            raise FormatError(
                f"field {number} of a Raft configuration has an unexpected wire type ({wire_type})", offset=0
            )
    return ConfState(tuple(groups[1]), tuple(groups[2]), tuple(groups[3]), tuple(groups[4]), auto_leave)


def fields(data: bytes, known: dict[int, int], subject: str) -> list[tuple[int, int | bytes]]:
    """Decode a protobuf message and return (number, value) for each known field. `known` maps field numbers to their
    expected wire types, and other fields are skipped.

    Raises `FormatError` if the message is malformed or a known field has the wrong wire type. etcd also rejects wrong
    wire types, and doing so helps to tell similar message types apart. `subject` is the message name to show in that
    error.
    """
    found: list[tuple[int, int | bytes]] = []
    position, end = 0, len(data)
    # Fast path: a WAL contains millions of messages, and nearly all consist of known fields with one-byte tags.
    # `_unusual_fields` handles the rest.
    try:
        while position < end:
            tag = data[position]
            number, wire_type = tag >> 3, tag & 7
            if known.get(number) != wire_type or tag > 0x7F:
                return _unusual_fields(data, known, subject)
            position += 1
            value = data[position]
            if value > 0x7F:
                value, position = protowire.read_varint(data, position, end)
            else:
                position += 1
            if wire_type == VARINT:
                found.append((number, value))
            elif wire_type == BYTES and value <= end - position:
                found.append((number, data[position : position + value]))
                position += value
            else:
                return _unusual_fields(data, known, subject)
    except IndexError:
        raise FormatError("a varint is truncated or too long", offset=position) from None
    return found


def _unusual_fields(data: bytes, known: dict[int, int], subject: str) -> list[tuple[int, int | bytes]]:
    """Decode the known fields of an arbitrary message. This is the slow path of `fields`."""
    found = []
    for number, wire_type, value in protowire.read_fields(data):
        wanted = known.get(number)
        if wanted is None:
            continue
        if wanted != wire_type:
            raise FormatError(f"field {number} of the {subject} has wire type {wire_type}, expected {wanted}", offset=0)
        found.append((number, value))
    return found


_USUAL_ENTRY = re.compile(
    rb"\x08\x00\x10([\x80-\xff]{0,8}[\x00-\x7f])\x18([\x80-\xff]{0,8}[\x00-\x7f])\x22([\x80-\xff]{0,8}[\x00-\x7f])",
    re.DOTALL,
)
"""Matches the start of a Raft entry that contains a request, capturing the term, the index and the length of the data
that follows.
"""
_ENTRY_FIELDS = {1: VARINT, 2: VARINT, 3: VARINT, 4: BYTES}
_HARD_STATE_FIELDS = {1: VARINT, 2: VARINT, 3: VARINT}
_CONF_CHANGE_FIELDS = {1: VARINT, 2: VARINT, 3: VARINT, 4: BYTES}
_KINDS_OF_ENTRY = {int(kind): kind for kind in EntryType}


def _change_kind(value: int) -> ConfChangeType:
    if value not in ConfChangeType.__members__.values():
        raise FormatError(f"unknown configuration change type {value}", offset=0)
    return ConfChangeType(value)
