"""The fingerprint file format: a one-line JSON header followed by binary arrays (docs/formats/history.md)."""

import json
import os
import sys
import zlib
from array import array
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, BinaryIO

from backstay.formats.recovery_record import record_from_json, record_to_json
from backstay.history.fingerprint import Fingerprint, Folder, KeyTable
from backstay.repository.points.source import RecordIndex
from backstay.text.typed_json import from_json

_FORMAT = 1
_LONGEST_HEADER = 16 << 20


def encode_fingerprint(state: Fingerprint, **fields: object) -> Iterator[bytes]:
    """Yield the contents of a fingerprint file in chunks. `fields` are added to the JSON header."""
    assert state.records is not None and state.keys is not None and state.keys.is_sorted
    header = {
        **fields,
        "format": _FORMAT,
        "revision": state.revision,
        "compact_revision": state.compact_revision,
        "raft_index": state.raft_index,
        "recoveries": [record_to_json(recovery) for recovery in state.recoveries],
        "encryption": state.encryption,
        **({} if state.keys.resources is None else {"resources": state.keys.resources}),
        **({"folders": state.keys.folders} if state.keys.folders else {}),
        **({"unmanaged": state.keys.unmanaged} if state.keys.unmanaged else {}),
        **({} if state.keys.of_pods is None else {"of_pods": state.keys.of_pods}),
        "records": len(state.records.mains),
        "keys": len(state.keys.hashes),
        "crc32": _checksum(state.records, state.keys),
    }
    yield json.dumps(header, sort_keys=True).encode() + b"\n"
    yield from _table_bytes(state.records, state.keys)


def read_header(file: BinaryIO) -> tuple[dict[str, Any], Fingerprint]:
    """Read only the header of a fingerprint file. Return the header fields and a partial fingerprint, without the
    hashes of records and keys. Raises `ValueError` if the header is corrupt.
    """
    with decoding_json():
        header: dict[str, Any] = json.loads(file.readline(_LONGEST_HEADER))
        if header["format"] != _FORMAT:
            raise ValueError("the file was written by a different version of backstay")
        return header, Fingerprint(
            revision=int(header["revision"]),
            compact_revision=int(header["compact_revision"]),
            raft_index=None if header["raft_index"] is None else int(header["raft_index"]),
            recoveries=tuple(map(record_from_json, header["recoveries"])),
            encryption=header["encryption"],
        )


def read_fingerprint(file: BinaryIO) -> Fingerprint:
    """Read a complete fingerprint file. Raises `ValueError` if it is corrupt."""
    header, state = read_header(file)
    records, keys = RecordIndex(), KeyTable()
    with decoding_json():
        lengths, checksum = {name: int(header[name]) for name in ("records", "keys")}, header["crc32"]
        if "resources" in header:
            keys.resources = {name: int(count) for name, count in dict(header["resources"]).items()}
        if "of_pods" in header:
            keys.of_pods = {name: list(map(int, positions)) for name, positions in dict(header["of_pods"]).items()}
        keys.folders = from_json(tuple[Folder, ...], header.get("folders", []))
        keys.unmanaged = list(map(int, header.get("unmanaged", ())))
    if not all(0 <= folder.start < lengths["keys"] for folder in keys.folders):
        raise ValueError("a key prefix is out of range")
    columns = _columns(records, keys)
    # Check the size first so that a corrupt length cannot cause an allocation larger than the file.
    size = sum(lengths[name] * column.itemsize for name, column in columns) + lengths["keys"]
    if min(lengths.values()) < 0 or size != os.fstat(file.fileno()).st_size - file.tell():
        raise ValueError("the size is wrong")
    for name, column in columns:
        column.fromfile(file, lengths[name])
        if sys.byteorder == "big":
            column.byteswap()
    keys.kinds += file.read()
    if _checksum(records, keys) != checksum:
        raise ValueError("the checksum is wrong")
    return replace(state, records=records, keys=keys)


@contextmanager
def decoding_json() -> Iterator[None]:
    """Convert errors caused by missing or mistyped JSON fields in the `with` block to `ValueError`."""
    try:
        yield
    except (KeyError, TypeError, OverflowError) as problem:
        raise ValueError(f"a header field is missing or invalid: {problem}") from problem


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
