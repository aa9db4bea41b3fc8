"""A fingerprint as bytes: one line of JSON, and then its arrays (docs/formats/history.md)."""

from __future__ import annotations

import json
import sys
import zlib
from array import array
from collections.abc import Iterator
from dataclasses import asdict, replace
from typing import Any, BinaryIO

from backstay.formats.recovery_record import record_from_json
from backstay.history.fingerprint import Fingerprint, KeyTable
from backstay.repository.points.source import RecordIndex

_FORMAT = 1
_LONGEST_HEADER = 16 << 20


def encode_fingerprint(state: Fingerprint, **fields: object) -> Iterator[bytes]:
    """The pieces of the file. `fields` are added to its first line."""
    assert state.records is not None and state.keys is not None
    header = {
        **fields,
        "format": _FORMAT,
        "revision": state.revision,
        "compact_revision": state.compact_revision,
        "raft_index": state.raft_index,
        "recoveries": [asdict(recovery) for recovery in state.recoveries],
        "encryption": state.encryption,
        **({"previous_revision": state.previous_revision} if state.previous_revision else {}),
        "records": len(state.records.mains),
        "keys": len(state.keys.hashes),
        "crc32": _checksum(state.records, state.keys),
    }
    yield json.dumps(header, sort_keys=True).encode() + b"\n"
    yield from _table_bytes(state.records, state.keys)


def read_header(file: BinaryIO) -> tuple[dict[str, Any], Fingerprint]:
    """The fields of the first line, and the fingerprint without its records and keys."""
    header: dict[str, Any] = json.loads(file.readline(_LONGEST_HEADER))
    if header["format"] != _FORMAT:
        raise ValueError("another release of backstay wrote the file")
    return header, Fingerprint(
        revision=int(header["revision"]),
        compact_revision=int(header["compact_revision"]),
        raft_index=header["raft_index"],
        recoveries=tuple(map(record_from_json, header["recoveries"])),
        encryption=header["encryption"],
        previous_revision=int(header.get("previous_revision", 0)),
    )


def read_fingerprint(file: BinaryIO) -> Fingerprint:
    """The whole fingerprint. Raises `ValueError` or `EOFError` if the arrays are damaged."""
    header, state = read_header(file)
    records = RecordIndex()
    keys = KeyTable()
    for length, column in _columns(records, keys):
        column.fromfile(file, header[length])
        if sys.byteorder == "big":
            column.byteswap()
    keys.kinds += file.read()
    if _checksum(records, keys) != header["crc32"]:
        raise ValueError("the checksum is wrong")
    return replace(state, records=records, keys=keys)


def _columns(records: RecordIndex, keys: KeyTable) -> list[tuple[str, array[int]]]:
    of_records = (records.mains, records.marks, records.digests, records.keys)
    of_keys = (keys.hashes, keys.create_revisions, keys.mod_revisions, keys.versions)
    return [*(("records", column) for column in of_records), *(("keys", column) for column in of_keys)]


def _table_bytes(records: RecordIndex, keys: KeyTable) -> Iterator[bytes]:
    for _, column in _columns(records, keys):
        copy = column[:]
        if sys.byteorder == "big":
            copy.byteswap()
        yield copy.tobytes()
    yield bytes(keys.kinds)


def _checksum(records: RecordIndex, keys: KeyTable) -> int:
    checksum = 0
    for piece in _table_bytes(records, keys):
        checksum = zlib.crc32(piece, checksum)
    return checksum
