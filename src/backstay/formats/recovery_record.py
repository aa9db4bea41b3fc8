"""The recoveries that a store has gone through, like the timeline history of PostgreSQL (docs/formats/history.md).

`backstay recover` adds its record to the key `backstayRecoveries` of the bucket `meta`. etcd ignores that key, and copies it with
the database. So every member and every later backup can show that a person has chosen this data, and what was given up for it.
"""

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
    counted_keys: int | None = None
    """How many of the `keys` count for `max_key_loss`; None in a record of an earlier release."""
    continued: tuple[str, ...] = ()
    """The backups that the source was compared with, and whose data it has. They are named as for `covers`."""
    given_up: tuple[str, ...] = ()
    """The backups of which the plan has said that the source lacks their data, or may lack it."""
    source_time: str = ""
    """When the cluster had the restored data, in ISO 8601; empty if that is unknown, or if no later write was discarded."""
    lost_seconds: int | None = None
    """For how long the cluster had gone on writing after that, if that is known."""

    @classmethod
    def of(
        cls,
        compared: Iterable[str],
        *,
        member: str,
        source_revision: int,
        raised_to: int,
        keys: int,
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
        """Whether a backup existed in a place that this recovery has searched. That alone does not release it.

        `backup` is its id in a repository, or the digest of a file.
        """
        lineage, _, sequence = backup.partition("-")
        if not sequence:
            return backup in self.files
        return int(sequence) <= self.lineages.get(lineage, 0)


def encode_recoveries(records: Iterable[RecoveryRecord]) -> bytes:
    """The value for the bucket `meta`; the oldest record comes first."""
    return json.dumps(list(map(record_to_json, records)), sort_keys=True, separators=(",", ":")).encode()


def decode_recoveries(value: bytes | None) -> tuple[RecoveryRecord, ...]:
    """The records in `value`. A damaged value has none: then nothing counts as given up, and a person is asked again."""
    try:
        return tuple(map(record_from_json, json.loads(value or b"[]")))
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return ()


def record_to_json(record: RecoveryRecord) -> dict[str, Any]:
    """The fields of one record. Those that earlier releases lack are left out if they are empty."""
    optional = ("counted_keys", "continued", "given_up", "source_time", "lost_seconds")
    return {
        name: value for name, value in asdict(record).items() if name not in optional or value not in (None, (), "")
    }


def record_from_json(fields: Mapping[str, Any]) -> RecoveryRecord:
    """One record. Raises `KeyError`, `TypeError`, `ValueError` or `OverflowError` for anything else."""
    return RecoveryRecord(
        member=str(fields["member"]),
        source_revision=int(fields["source_revision"]),
        raised_to=int(fields["raised_to"]),
        keys=int(fields["keys"]),
        lineages={lineage: int(sequence) for lineage, sequence in dict(fields["lineages"]).items()},
        files=tuple(map(str, fields["files"])),
        counted_keys=None if fields.get("counted_keys") is None else int(fields["counted_keys"]),
        continued=tuple(map(str, fields.get("continued", ()))),
        given_up=tuple(map(str, fields.get("given_up", ()))),
        source_time=str(fields.get("source_time", "")),
        lost_seconds=None if fields.get("lost_seconds") is None else int(fields["lost_seconds"]),
    )
