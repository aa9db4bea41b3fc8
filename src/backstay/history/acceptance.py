"""A person accepts a loss once, for all repositories. This decides whether a place that was away has met the same loss. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from backstay.history.key_loss import has_fallen
from backstay.repository.retention.break_holds import KeptBackup
from backstay.text.typed_json import from_json, to_json

_PREFIX = "accepted in all repositories: "


@dataclass(frozen=True, slots=True, kw_only=True)
class Acceptance:
    """The fields are those of the `KeptBackup` that was given up, with times in seconds since 1970."""

    cluster: str
    since: float
    until: float
    is_deletion: bool
    counts: tuple[int, ...]

    @classmethod
    def of(cls, cluster: str, kept: KeptBackup) -> Acceptance:
        since, until = kept.since.timestamp(), kept.until.timestamp()
        return cls(cluster=cluster, since=since, until=until, is_deletion=kept.is_deletion, counts=kept.counts)


def encode_acceptance(acceptance: Acceptance) -> str:
    """One line, which is also the reason of a release."""
    return _PREFIX + json.dumps(to_json(acceptance))


def decode_acceptances(lines: Iterable[str], cluster: str) -> set[Acceptance]:
    """The acceptances for `cluster`. Other lines are skipped."""
    found = set()
    for line in (line for line in lines if line.startswith(_PREFIX)):
        with suppress(ValueError, TypeError):
            found.add(from_json(Acceptance, json.loads(line.removeprefix(_PREFIX))))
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
