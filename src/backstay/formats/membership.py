"""Encodes cluster members and the Raft configuration, and computes member and cluster IDs (etcd-files 2.1, 5.2).

    bucket members, key    member ID in lower-case hex without leading zeros
                    value  JSON, Go's field order, no spaces; isLearner only when true, name and clientURLs only when set
    bucket meta, confState JSON; voters, learners, voters_outgoing, learners_next only when not empty, auto_leave always

    38 65 39 65 30 35 63 35 32 31 36 34 36 39 34 64                                     key 8e9e05c52164694d
    {"id":10276657743932975437,"peerURLs":["http://localhost:2380"],"name":"default"}   its value
    {"voters":[10276657743932975437],"auto_leave":false}                                confState

IDs can exceed 2^53, so they are parsed as integers, never as floats. The context of a configuration change in the WAL
uses the same JSON format for a member (see `formats.raft`). Unknown fields from newer releases are ignored.
"""

import hashlib
import json
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NoReturn

from backstay.errors import FormatError
from backstay.text.values import ClusterId, MemberId, hex_id

_MAX_ID = (1 << 64) - 1
_MEMBER_KEY = re.compile(rb"(?:0|[1-9a-f][0-9a-f]{0,15})", re.ASCII)
_LONE_SURROGATE = re.compile("[\ud800-\udfff]")

# Go's JSON encoder escapes these characters so that the text is safe inside HTML.
_GO_ESCAPES = str.maketrans({character: f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"})

JsonObject = dict[str, object]


@dataclass(frozen=True, slots=True)
class Member:
    """An etcd cluster member. `client_urls` is empty until the member has started for the first time, as is `name` if
    the member was added to a running cluster.
    """

    id: MemberId
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False

    @property
    def is_unstarted_learner(self) -> bool:
        """Whether the member is a learner that has never started, and therefore has no data and no vote."""
        return self.is_learner and not self.name


@dataclass(frozen=True, slots=True)
class ConfState:
    """The Raft configuration. `voters_outgoing`, `learners_next` and `auto_leave` are used only during a configuration change."""

    voters: tuple[MemberId, ...] = ()
    learners: tuple[MemberId, ...] = ()
    voters_outgoing: tuple[MemberId, ...] = ()
    learners_next: tuple[MemberId, ...] = ()
    auto_leave: bool = False


def member_id(peer_urls: Iterable[str], token: str, added_unix_seconds: int | None = None) -> MemberId:
    """Compute a member ID from the peer URLs and the cluster token. The member name does not affect the ID.

    Pass `added_unix_seconds` for a member that joins a running cluster. The caller must reject duplicate IDs and an ID
    of 0.
    """
    text = "".join(sorted(peer_urls)) + token
    if added_unix_seconds is not None:
        text += str(added_unix_seconds)
    return MemberId(_first_64_bits(text.encode()))


def cluster_id(member_ids: Iterable[MemberId]) -> ClusterId:
    """Compute the cluster ID from the IDs of the initial members."""
    return ClusterId(_first_64_bits(b"".join(identifier.to_bytes(8, "big") for identifier in sorted(member_ids))))


def encode_member_key(identifier: MemberId) -> bytes:
    """Encode a member ID as a key for the `members` and `members_removed` buckets."""
    return hex_id(identifier).encode()


def decode_member_key(key: bytes) -> MemberId:
    """Decode the member ID from a key in the `members` or `members_removed` bucket. Raises `FormatError` if it is invalid."""
    if not _MEMBER_KEY.fullmatch(key):
        raise FormatError(f"{key[:40]!r} is not a valid member ID", offset=0)
    return MemberId(int(key, 16))


def encode_member(member: Member) -> tuple[bytes, bytes]:
    """Encode a member as a key and value for the `members` bucket."""
    return encode_member_key(member.id), go_json(member_fields(member))


def decode_member(value: bytes) -> Member:
    """Decode a member from a value in the `members` bucket. Raises `FormatError` if it is malformed."""
    return member_from_fields(parse_object(value, "member"))


def encode_conf_state(state: ConfState) -> bytes:
    """Encode the Raft configuration as the value of `meta/confState`."""
    fields: JsonObject = {}
    for name in ("voters", "learners", "voters_outgoing", "learners_next"):
        if identifiers := getattr(state, name):
            fields[name] = list(identifiers)
    fields["auto_leave"] = state.auto_leave
    return go_json(fields)


def decode_conf_state(value: bytes) -> ConfState:
    """Decode the Raft configuration from the value of `meta/confState`. Raises `FormatError` if it is malformed."""
    fields = parse_object(value, "confState")
    return ConfState(
        voters=_ids(fields, "voters"),
        learners=_ids(fields, "learners"),
        voters_outgoing=_ids(fields, "voters_outgoing"),
        learners_next=_ids(fields, "learners_next"),
        auto_leave=read_flag(fields, "auto_leave"),
    )


def member_fields(member: Member) -> JsonObject:
    """Return the JSON fields of a member in the order in which Go writes them. A configuration change in the WAL may
    also include `isPromote`.
    """
    fields: JsonObject = {"id": member.id, "peerURLs": list(member.peer_urls)}
    if member.is_learner:
        fields["isLearner"] = True
    if member.name:
        fields["name"] = member.name
    if member.client_urls:
        fields["clientURLs"] = list(member.client_urls)
    return fields


def member_from_fields(fields: JsonObject) -> Member:
    """Build a member from its JSON fields. Raises `FormatError` if a field is invalid."""
    return Member(
        id=MemberId(_id(fields.get("id", 0), "id")),
        peer_urls=read_texts(fields, "peerURLs"),
        name=read_text(fields.get("name"), "name"),
        client_urls=read_texts(fields, "clientURLs"),
        is_learner=read_flag(fields, "isLearner"),
    )


def go_json(fields: JsonObject) -> bytes:
    """Serialise `fields` the way Go's JSON encoder does: in the given order, without spaces, and with `<`, `>` and `&` escaped."""
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).translate(_GO_ESCAPES).encode()


def parse_object(data: bytes, subject: str) -> JsonObject:
    """Parse `data` as a JSON object. On failure, raise a `FormatError` that mentions `subject`."""
    try:
        parsed = json.loads(data.decode("utf-8", errors="replace"), parse_constant=_refuse_constant)
    except json.JSONDecodeError as error:
        raise FormatError(f"{subject} is not valid JSON", offset=error.pos, why=error.msg) from None
    except (ValueError, RecursionError) as error:
        # Raised for numbers with thousands of digits, NaN and excessive nesting.
        raise FormatError(f"{subject} is not in the JSON format that etcd writes", offset=0, why=str(error)) from None
    if not isinstance(parsed, dict):
        raise FormatError(f"{subject} is not a JSON object", offset=0)
    return parsed


def read_text(value: object, name: str) -> str:
    """Return a JSON string, or `""` if the field is null or missing. Raises `FormatError` with the field name for any
    other type.
    """
    if value is None:
        return ""
    if not isinstance(value, str):
        raise _not_a(name, "a string")
    # UTF-8 cannot encode a lone surrogate, so substitute the replacement character, as Go does.
    return _LONE_SURROGATE.sub("\ufffd", value)


def read_texts(fields: JsonObject, name: str) -> tuple[str, ...]:
    """Return a JSON list of strings, which is empty if the field is null or missing. Raises `FormatError` for any other type."""
    return tuple(read_text(element, name) for element in _list(fields, name))


def read_flag(fields: JsonObject, name: str) -> bool:
    """Return a JSON boolean, or False if the field is null or missing. Raises `FormatError` for any other type."""
    value = fields.get(name)
    if value is not None and not isinstance(value, bool):
        raise _not_a(name, "true or false")
    return bool(value)


def _ids(fields: JsonObject, name: str) -> tuple[MemberId, ...]:
    return tuple(MemberId(_id(element, name)) for element in _list(fields, name))


def _id(value: object, name: str) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= _MAX_ID:
        raise _not_a(name, "a 64-bit id")
    return value


def _list(fields: JsonObject, name: str) -> Sequence[object]:
    value = fields.get(name)
    if value is None:
        return ()
    if not isinstance(value, list):
        raise _not_a(name, "a list")
    return value


def _not_a(name: str, wanted: str) -> FormatError:
    return FormatError(f"field {name} is not {wanted}", offset=0)


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not valid JSON")


def _first_64_bits(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")
