"""Matches data losses across repositories, so that an operator only has to accept each loss once.

A destination that was unavailable at the time may detect the same loss later. This module does no I/O.
"""

import json
from collections.abc import Iterable
from contextlib import suppress

from backstay.formats.acceptance import Acceptance
from backstay.history.holds import KeptBackup
from backstay.history.key_loss import has_fallen
from backstay.repository.format_1 import ACCEPTED
from backstay.text.typed_json import from_json, to_json


def acceptance_of(cluster: str, kept: KeptBackup) -> Acceptance:
    """Create a record of an operator's acceptance of the data loss that followed the backup `kept`."""
    return Acceptance(
        cluster=cluster,
        since=kept.since.timestamp(),
        until=kept.until.timestamp(),
        is_deletion=kept.is_deletion,
        counts=kept.counts,
    )


def encode_acceptance(acceptance: Acceptance) -> str:
    """Encode an accepted data loss as a line for the host's `accepted-losses` file."""
    return ACCEPTED + json.dumps(to_json(acceptance))


def decode_acceptances(lines: Iterable[str], cluster: str) -> set[Acceptance]:
    """Parse the accepted data losses for `cluster` from `lines`, skipping unrelated and malformed lines."""
    found = set()
    for line in (line for line in lines if line.startswith(ACCEPTED)):
        with suppress(ValueError, TypeError):
            found.add(from_json(Acceptance, json.loads(line.removeprefix(ACCEPTED))))
    return {one for one in found if one.cluster == cluster}


def is_accepted_elsewhere(kept: KeptBackup, accepted: Iterable[Acceptance], max_key_loss: float) -> bool:
    """Check whether the operator has already acknowledged, for another destination, the data loss that followed the
    backup `kept`. `accepted` lists the acknowledged losses.

    A destination that was unavailable for a while may see several mass deletions as a single loss. All of those
    deletions must have been acknowledged. The result is therefore False if the key count also dropped by more than
    `max_key_loss` before, between or after the acknowledged deletions.
    """
    since, until = kept.since.timestamp(), kept.until.timestamp()
    alike = sorted((one for one in accepted if one.is_deletion == kept.is_deletion), key=lambda one: one.since)
    # Each loss is known to have occurred within a time interval. Backups take time, so the intervals of two separate
    # losses can overlap slightly. To count as the same loss, the acknowledged loss must therefore have the midpoint of
    # its interval between `since` and `until`.
    if not kept.is_deletion:
        return any(since < (one.since + one.until) / 2 < until for one in alike)
    falls = [one.counts for one in alike if len(one.counts) == 2 and since < one.until and one.since < until]
    if not falls or not kept.counts:
        return False
    befores, afters = zip(*falls, strict=True)
    between = zip((kept.counts[0], *afters), (*befores, kept.counts[1]), strict=True)
    return not any(has_fallen(before, after, max_key_loss) for before, after in between)
