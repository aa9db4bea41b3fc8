"""The recoveries that a store has gone through, like the timeline history of PostgreSQL (docs/formats/history.md).

`backstay recover` adds its record to the key `backstayRecoveries` of the bucket `meta`. etcd ignores that key, and copies it with
the database. So every member and every later backup can show that a person has chosen this data, and what was given up for it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryRecord:
    """One recovery. It took `keys` keys at `source_revision`, and began a cluster at the revision `raised_to`."""

    member: str
    """The id of the first member, in hex. It is random, so it also identifies the recovery."""
    source_revision: int
    raised_to: int
    keys: int = 0
    lineages: Mapping[str, int] = field(default_factory=dict)
    """The sequence of the last backup of each lineage among which the source was chosen."""
    files: tuple[str, ...] = ()
    """A digest for each file and directory among which the source was chosen."""

    @classmethod
    def of(
        cls, compared: Iterable[str], *, member: str, source_revision: int, raised_to: int, keys: int
    ) -> RecoveryRecord:
        """The record of a recovery that has chosen among the sources `compared`, which are named as for `covers`."""
        lineages: dict[str, int] = {}
        files = set()
        for name, _, sequence in (source.partition("-") for source in compared):
            if sequence:
                lineages[name] = max(int(sequence), lineages.get(name, 0))
            else:
                files.add(name)
        return cls(
            member=member,
            source_revision=source_revision,
            raised_to=raised_to,
            keys=keys,
            lineages=lineages,
            files=tuple(sorted(files)),
        )

    def covers(self, backup: str) -> bool:
        """Whether this recovery has decided about a backup. `backup` is its id in a repository, or the digest of a file."""
        lineage, _, sequence = backup.partition("-")
        if not sequence:
            return backup in self.files
        return int(sequence) <= self.lineages.get(lineage, 0)


def encode_recoveries(records: Iterable[RecoveryRecord]) -> bytes:
    """The value for the bucket `meta`; the oldest record comes first."""
    return json.dumps([asdict(record) for record in records], sort_keys=True, separators=(",", ":")).encode()


def decode_recoveries(value: bytes | None) -> tuple[RecoveryRecord, ...]:
    """The records in `value`. A damaged value has none: then nothing counts as given up, and a person is asked again."""
    try:
        return tuple(map(record_from_json, json.loads(value or b"[]")))
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return ()


def record_from_json(fields: Mapping[str, Any]) -> RecoveryRecord:
    """One record. Raises `KeyError`, `TypeError`, `ValueError` or `AttributeError` for anything else."""
    return RecoveryRecord(
        member=str(fields["member"]),
        source_revision=int(fields["source_revision"]),
        raised_to=int(fields["raised_to"]),
        keys=int(fields["keys"]),
        lineages={lineage: int(sequence) for lineage, sequence in fields["lineages"].items()},
        files=tuple(map(str, fields["files"])),
    )
