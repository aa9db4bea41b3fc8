"""JSON of the gateway: limits, streams of values, and messages there and back."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest
from google.protobuf import json_format
from hypothesis import given, settings
from hypothesis import strategies as st

from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.server.http.gateway import protojson
from backstay.server.http.gateway.gateway import JsonStream
from backstay.server.http.gateway.protojson import DEPTH_LIMIT, JsonError

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=5), inner, max_size=4),
    max_leaves=12,
)


def decoded(data: bytes) -> rpc.RangeRequest:
    request = rpc.RangeRequest()
    protojson.decode(data, request)
    return request


@pytest.mark.slow
@given(VALUES, st.sampled_from(["key", "limit", "sort_order", "serializable", "unknown"]))
def test_any_value_of_a_field_is_accepted_or_refused_as_invalid(value: Any, name: str) -> None:
    try:
        request = decoded(json.dumps({name: value}).encode())
    except JsonError:
        assert name != "unknown"
    else:
        assert {field.name for field, _ in request.ListFields()} <= {name}


@given(st.binary(max_size=50).filter(lambda data: b"{" not in data and data.strip()))
def test_invalid_json_is_refused(data: bytes) -> None:
    with pytest.raises(JsonError):
        decoded(data)


def test_a_value_nested_too_deep_is_refused_and_harms_nothing() -> None:
    assert decoded(b'{"x":' + b"[" * DEPTH_LIMIT + b"]" * DEPTH_LIMIT + b"}") == rpc.RangeRequest()
    for size in (DEPTH_LIMIT + 1, 200_000):
        with pytest.raises(JsonError, match="exceeded max depth"):
            decoded(b'{"x":' + b"[" * size + b"]" * size + b"}")


def test_a_value_of_more_values_than_any_message_has_takes_no_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(protojson, "VALUES_LIMIT", 3)
    assert decoded(b'{"x":[0,0]}') == rpc.RangeRequest()
    with pytest.raises(JsonError, match="more than 3 values"):
        decoded(b'{"x":[0,0,0' + b" " * 100)


async def _streamed(pieces: Sequence[bytes]) -> list[bytes]:
    async def come() -> AsyncIterator[bytes]:
        for piece in pieces:
            yield piece

    stream, values = JsonStream(come(), 1 << 20), []
    while (value := await stream.next()) is not None:
        values.append(value)
    return values


@pytest.mark.slow
@settings(max_examples=30)
@given(st.lists(st.dictionaries(st.text(), VALUES), max_size=3), st.sampled_from([b"", b" \n"]), st.data())
def test_a_stream_of_values_is_split_at_any_chunk_boundary(values: list[Any], space: bytes, data: Any) -> None:
    whole = space.join(json.dumps(value, ensure_ascii=False).encode("utf-8", "replace") for value in values)
    cuts = sorted(data.draw(st.lists(st.integers(0, len(whole)), max_size=6)))
    pieces = [whole[start:end] for start, end in zip([0, *cuts], [*cuts, len(whole)], strict=True)]
    found = asyncio.run(_streamed(pieces))
    assert b"".join(found) == whole
    assert [json.loads(each) for each in found] == [json.loads(json.dumps(value)) for value in values]


def test_a_value_that_comes_byte_by_byte_is_read_once() -> None:
    """It was read anew with every piece: minutes, for a value of this size."""
    whole = b'{"x":[' + b"0," * 20_000 + b"0]}"
    assert asyncio.run(_streamed([whole[at : at + 1] for at in range(len(whole))])) == [whole]


def test_nothing_but_space_is_an_empty_message() -> None:
    assert decoded(b" \n\t") == rpc.RangeRequest()


RANGES = st.builds(
    rpc.RangeRequest,
    key=st.binary(max_size=20),
    range_end=st.binary(max_size=20),
    limit=st.integers(-(2**63), 2**63 - 1),
    revision=st.integers(-(2**63), 2**63 - 1),
    sort_order=st.sampled_from([0, 1, 2, 7]),
    sort_target=st.integers(0, 4),
    serializable=st.booleans(),
)
USERS = st.builds(rpc.AuthUserAddRequest, name=st.text(max_size=20), password=st.text(max_size=20))
ALARMS = st.builds(
    rpc.AlarmResponse,
    header=st.builds(rpc.ResponseHeader, cluster_id=st.integers(0, 2**64 - 1), revision=st.integers(0, 2**63 - 1)),
    alarms=st.lists(
        st.builds(rpc.AlarmMember, memberID=st.integers(0, 2**64 - 1), alarm=st.integers(0, 2)), max_size=3
    ),
)


@given(st.one_of(RANGES, USERS, ALARMS), st.booleans())
def test_a_message_comes_back_from_its_json(message: Any, compact: bool) -> None:
    written = protojson.encode_compact(message) if compact else protojson.encode(message)
    read = type(message)()
    protojson.decode(written.encode(), read)
    assert read == message
    theirs = json_format.MessageToDict(message, preserving_proto_field_name=True)
    assert json.loads(written) == theirs


@given(st.binary(max_size=30), st.booleans(), st.booleans())
def test_bytes_are_read_from_every_base64(data: bytes, for_urls: bool, padded: bool) -> None:
    text = (base64.urlsafe_b64encode if for_urls else base64.b64encode)(data).decode()
    assert decoded(json.dumps({"key": text if padded else text.rstrip("=")}).encode()).key == data


@pytest.mark.parametrize("text", ["A", "!!!!", "A===", "AAAA=", "-+AA", "AA=A", "é"])
def test_invalid_base64_is_refused(text: str) -> None:
    with pytest.raises(JsonError, match="key must be a base64-encoded string"):
        decoded(json.dumps({"key": text}).encode())


@pytest.mark.parametrize(
    ("written", "limit"),
    [
        ("7", 7),
        ('"7"', 7),
        ("7.0", 7),
        ("70e-1", 7),
        ("0.7e1", 7),
        ("-0", 0),
        ('"-9223372036854775808"', -(2**63)),
        ("9223372036854775807", 2**63 - 1),
        ("0e999999999", 0),
        ("9007199254740993.0", 2**53 + 1),
    ],
)
def test_an_integer_is_taken_however_it_is_written(written: str, limit: int) -> None:
    request = rpc.RangeRequest()
    protojson.decode(f'{{"limit":{written}}}'.encode(), request)
    assert request.limit == limit


@pytest.mark.parametrize(
    "written", ["7.5", '"7x"', '""', "9223372036854775808", "1e400", "1e999999999", "1e-999999999", "true", "[]"]
)
def test_an_invalid_integer_is_refused_with_its_field(written: str) -> None:
    with pytest.raises(JsonError, match="limit"):
        protojson.decode(f'{{"limit":{written}}}'.encode(), rpc.RangeRequest())


def test_a_number_of_a_million_digits_takes_no_time() -> None:
    digits = "9" * 1_000_000
    for written in (digits, f"0.{digits}", f"1e{digits[:100]}"):
        with pytest.raises(JsonError):
            protojson.decode(f'{{"limit":{written}}}'.encode(), rpc.RangeRequest())
