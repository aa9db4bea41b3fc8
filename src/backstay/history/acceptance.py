"""A person accepts a loss once, for all repositories. This decides whether a place that was away has met the same loss. Pure."""

import json
from collections.abc import Iterable
from contextlib import suppress

from backstay.formats.acceptance import Acceptance
from backstay.history.holds import KeptBackup
from backstay.history.key_loss import has_fallen
from backstay.repository.format_1 import ACCEPTED
from backstay.text.typed_json import from_json, to_json


def acceptance_of(cluster: str, kept: KeptBackup) -> Acceptance:
    """The acceptance of the loss after `kept`."""
    return Acceptance(
        cluster=cluster,
        since=kept.since.timestamp(),
        until=kept.until.timestamp(),
        is_deletion=kept.is_deletion,
        counts=kept.counts,
    )


def encode_acceptance(acceptance: Acceptance) -> str:
    """One line of a host's file `accepted-losses`."""
    return ACCEPTED + json.dumps(to_json(acceptance))


def decode_acceptances(lines: Iterable[str], cluster: str) -> set[Acceptance]:
    """The acceptances for `cluster`. Other lines are skipped."""
    found = set()
    for line in (line for line in lines if line.startswith(ACCEPTED)):
        with suppress(ValueError, TypeError):
            found.add(from_json(Acceptance, json.loads(line.removeprefix(ACCEPTED))))
    return {one for one in found if one.cluster == cluster}


def is_accepted_elsewhere(kept: KeptBackup, accepted: Iterable[Acceptance], max_key_loss: float) -> bool:
    """Whether the `accepted` losses explain the one after `kept`.

    A place that was away may have missed several deletions. So no fall may remain before, between or after the accepted ones.
    """
    since, until = kept.since.timestamp(), kept.until.timestamp()
    alike = sorted((one for one in accepted if one.is_deletion == kept.is_deletion), key=lambda one: one.since)
    if not kept.is_deletion:  # the intervals of two losses in a row overlap a little, because a backup takes time
        return any(since < (one.since + one.until) / 2 < until for one in alike)
    falls = [one.counts for one in alike if len(one.counts) == 2 and since < one.until and one.since < until]
    if not falls or not kept.counts:
        return False
    befores, afters = zip(*falls, strict=True)
    between = zip((kept.counts[0], *afters), (*befores, kept.counts[1]), strict=True)
    return not any(has_fallen(before, after, max_key_loss) for before, after in between)
