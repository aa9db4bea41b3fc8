"""The recovery history of an etcd database, similar to PostgreSQL's timeline history (docs/formats/history.md).

`backstay recover` appends a record to the `backstayRecoveries` key in the `meta` bucket. etcd ignores this key but
copies it with the database. Every member and every later backup therefore shows that an operator chose this data, and
what was discarded as a result.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryRecord:
    """A record of one recovery.

    `source_revision` is the revision of the restored data, and `raised_to` is the new cluster's bumped revision. `keys`
    is the number of restored keys, excluding events and keys with leases, or 0 if unknown.
    """

    member: str
    """The random hexadecimal ID of the recovery. It is also the member ID of the new cluster's first member, unless the
    data was restored with a Kubernetes distribution's own tools.
    """
    source_revision: int
    raised_to: int
    keys: int = 0
    lineages: Mapping[str, int] = field(default_factory=dict)
    """The repository backups that were considered as sources for the recovery. For each chain of consecutive backups (a
    lineage), the mapping contains the sequence number of the latest backup.
    """
    files: tuple[str, ...] = ()
    """The digests of the files and directories that were considered as recovery sources."""
    counted_keys: int | None = None
    """The number of restored keys, counted in the same way as by the check for mass deletions (`max_key_loss`). None if
    an older version of backstay wrote the record.
    """
    continued: tuple[str, ...] = ()
    """The IDs or file digests of the backups whose data the recovery preserved. For each of them, a comparison
    confirmed that the restored data includes the backup's data.
    """
    given_up: tuple[str, ...] = ()
    """The backups that may contain data that the recovery discarded. For each of them, the recovery plan reported that
    the restored data was, or might be, missing some of the backup's data.
    """
    source_time: str = ""
    """The point in time to which the data was restored, in ISO 8601. Empty if the time is unknown, or if the recovery
    did not discard any later writes.
    """
    lost_seconds: int | None = None
    """The number of seconds for which the cluster continued to write after `source_time`, if known."""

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
        """Create a recovery record. `compared` lists the sources that the recovery chose between, as backup IDs and
        file digests.
        """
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
        """Check whether `backup` was available as a source for this recovery. That alone is not enough to lift a
        retention hold on the backup.

        `backup` is the ID of a backup in a repository, or the digest of a backup file.
        """
        lineage, _, sequence = backup.partition("-")
        if not sequence:
            return backup in self.files
        return int(sequence) <= self.lineages.get(lineage, 0)


def encode_recoveries(records: Iterable[RecoveryRecord]) -> bytes:
    """Encode recovery records, oldest first, for storage in the `meta` bucket."""
    return json.dumps(list(map(record_to_json, records)), sort_keys=True, separators=(",", ":")).encode()


def decode_recoveries(value: bytes | None) -> tuple[RecoveryRecord, ...]:
    """Decode the stored records of past recoveries, or return an empty tuple if `value` is corrupt.

    Without the records, backstay cannot tell which data losses the operator accepted in those recoveries, so it asks
    the operator to acknowledge them again.
    """
    try:
        return tuple(map(record_from_json, json.loads(value or b"[]")))
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return ()


def record_to_json(record: RecoveryRecord) -> dict[str, Any]:
    """Convert a recovery record to JSON fields. Fields that older releases do not have are omitted if empty."""
    optional = ("counted_keys", "continued", "given_up", "source_time", "lost_seconds")
    return {
        name: value for name, value in asdict(record).items() if name not in optional or value not in (None, (), "")
    }


def record_from_json(fields: Mapping[str, Any]) -> RecoveryRecord:
    """Build a recovery record from JSON fields. Raises `KeyError`, `TypeError`, `ValueError` or `OverflowError` if they
    are invalid.
    """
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
