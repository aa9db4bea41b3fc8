"""Store the retention policy that this host applied when it last checked a repository (see docs/formats/history.md).

    STATE/<repository>/policy-<cluster>

After retention is extended, some backups may already be marked for deletion although the new policy keeps them. The
stored policy shows that these marks were legitimate. It is never used to authorise a deletion.
"""

import json
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk, rewrite
from backstay.policy.retention.policy import CALENDAR, Count, Policy, Rule
from backstay.runtime import file_status
from backstay.text.time_zones import read_zone


def last_policy(directory: Path, cluster: str) -> Policy | None:
    """Read the stored policy for `cluster` from a repository's state directory. Return None if the file is missing or corrupt."""
    try:
        return _decode(_file(directory, cluster).read_bytes())
    except OSError, ValueError, KeyError, TypeError, AttributeError, OverflowError:
        return None


def remember_policy(directory: Path, cluster: str, policy: Policy) -> None:
    """Save `policy` if this host has a state directory for the repository. Errors are ignored because the next check
    tries again.
    """
    if file_status.is_dir(directory) and policy != last_policy(directory, cluster):
        with suppress(OSError, errors.BackstayError):
            rewrite(LocalDisk(), _file(directory, cluster), _encode(policy), mode=0o600)


def _file(directory: Path, cluster: str) -> Path:
    return directory / f"policy-{cluster}"


def _encode(policy: Policy) -> bytes:
    document = {
        "rules": [str(rule) for rule in policy.rules],
        "counts": {count.word: count.number for count in policy.counts},
        "all_within": int(policy.all_within.total_seconds()),
        "minimum_points": policy.minimum_points,
        "minimum_span": int(policy.minimum_span.total_seconds()),
        "lineage_grace": int(policy.lineage_grace.total_seconds()),
        "zone": str(policy.zone),
    }
    return f"{json.dumps(document)}\n".encode()


def _decode(data: bytes) -> Policy:
    document = json.loads(data)
    return Policy(
        rules=tuple(Rule.parse(rule) for rule in document["rules"]),
        counts=tuple(_count(word, number) for word, number in document["counts"].items()),
        all_within=timedelta(seconds=document["all_within"]),
        minimum_points=int(document["minimum_points"]),
        minimum_span=timedelta(seconds=document["minimum_span"]),
        lineage_grace=timedelta(seconds=document["lineage_grace"]),
        zone=read_zone(document["zone"]),
    )


def _count(word: str, number: int) -> Count:
    if word not in CALENDAR:
        raise ValueError(f"{word!r} is not a valid count")
    return Count(word, int(number))
