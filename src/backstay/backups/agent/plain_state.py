"""Compute the status of a plain-file destination for `backstay status`: its newest backup and any problems with its backups."""

from collections.abc import Sequence
from datetime import datetime

from backstay.backups.agent.copy_state import Latest, Losses, build_state
from backstay.backups.agent.destination import CopyState, Verified
from backstay.backups.agent.repository_state import is_in_future
from backstay.backups.plain.destination import Holdings, uncompared_files
from backstay.backups.plain.gaps import gap_findings
from backstay.backups.plain.origin import Origin
from backstay.errors.findings import Finding
from backstay.formats.assessment import NOT_ASSESSED
from backstay.history.last_backups import LastBackup
from backstay.policy.plain_retention import Whose

INTACT = "intact"
ENGINE = "backstay, using the SHA-256 checksum in the .json metadata"


def plain_state(
    holdings: Holdings,
    name: str,
    cluster: Origin,
    now: datetime,
    *,
    breaks: Sequence[Finding],
    remembered: Sequence[LastBackup],
    max_key_loss: float,
) -> CopyState:
    """Return the status of the backups of `cluster` at the plain-file destination `name`, whose contents are `holdings`."""
    recorded = [backup for backup in holdings.backups if backup.has_record]
    # Fall back to backups with an unknown cluster, because earlier releases did not record the cluster.
    own = [one.file for one in recorded if cluster.whose(one.origin) is Whose.OWN] or [
        one.file for one in recorded if cluster.whose(one.origin) is Whose.UNKNOWN
    ]
    dated = [file for file in own if file.good and not file.is_extra and not is_in_future(file.saved, now)]
    dated.sort(key=lambda file: (file.saved, file.name), reverse=True)
    newest = next((file for file in dated if not file.assessment.is_stale), None)
    waiting = uncompared_files(holdings.backups, holdings.released)
    latest = Latest(
        point=newest.name if newest else "",
        newest=newest.saved if newest else None,
        # Each backup is verified when it is written, so the timestamp in its name is also a verification time.
        verified=Verified(point=newest.name, level=INTACT, time=newest.saved, engine=ENGINE) if newest else None,
        rebuilt=None,
        failed=None,
        failed_drill=None,
        last_written=dated[0].name if dated else "",
        assessment=dated[0].assessment if dated else NOT_ASSESSED,
        future=tuple((file.name, file.saved) for file in own if file.name in waiting and is_in_future(file.saved, now)),
    )
    damaged = [file for file in own if not file.good and (newest is None or file.saved > newest.saved)]
    losses = Losses(
        damaged=tuple(file.name for file in damaged),
        corrupt=frozenset(file.name for file in damaged),
        corrupt_times=tuple(sorted(file.saved for file in damaged if not is_in_future(file.saved, now))),
        breaks=tuple(breaks),
        gaps=gap_findings(holdings, name, cluster, remembered, max_key_loss),
        left_behind=(),
    )
    return build_state(latest, losses=losses, contents=None, upkeep=None, recent=())
