"""The fact sheet rows for a member's load: fsync latency, requests, CPU usage and clients."""

import math
from collections import Counter
from collections.abc import Sequence
from statistics import mean

from backstay.doctor.facts import Facts
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, seconds_text
from backstay.doctor.vitals.counters import Period, period_until
from backstay.doctor.vitals.diagnosed_causes import stalled_syncs
from backstay.doctor.vitals.episodes import Course, delays_of
from backstay.doctor.vitals.load import LAST_SYNC_BUCKET_SECONDS
from backstay.doctor.vitals.log_events import EventKind
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import Sign, find_symptoms, slow_syncs
from backstay.errors.unknown import known

_SIGNS_OF_STALLS = (Sign.REQUESTS, Sign.ELECTIONS)
_ADVISED_SYNC_SECONDS = 0.01
"""The maximum fsync latency recommended by the etcd documentation."""


def load_cells(member: Vitals, members: Sequence[Vitals]) -> list[Cell]:
    """Return the load cells for one member. Most values are labelled with a time period, where `now` means the few
    seconds that `doctor` observed.
    """
    if member.reading is None:
        return []
    symptoms = [one for one in find_symptoms(members) if one.course is not Course.OVER]
    signs = {one.sign for one in symptoms if one.member == member.name}
    life = period_until(member.reading, None)
    watched = member.observation.period
    is_slow = Sign.REQUESTS in signs
    syncs = _syncs(member, watched if watched is not None and watched.gain.syncs else life, is_slow=is_slow)
    _add_earlier_stalls(syncs, member, members, is_unusual=any(one.sign in _SIGNS_OF_STALLS for one in symptoms))
    drafts = {
        Row.SYNCS: syncs,
        Row.REQUESTS: _requests(member, watched or life, is_slow=is_slow),
        Row.CLIENTS: _clients(member, is_near_limit=Sign.OPEN_FILES in signs),
    }
    return [cell for row, draft in drafts.items() for cell in draft.cells(row, member.name, is_local=member.is_local)]


def probe_cells(facts: Facts, own: str) -> list[Cell]:
    """Return the cell with the fsync latency measured by `--probe`, for use when the member's own metrics are unavailable."""
    draft = CellDraft()
    if times := known(facts.sync_seconds):
        draft.add(f"{seconds_text(mean(times))}, up to {seconds_text(max(times))} (measured by doctor)")
    return draft.cells(Row.SYNCS, own)


def _syncs(member: Vitals, period: Period, *, is_slow: bool) -> CellDraft:
    draft = CellDraft()
    gain = period.gain
    if not gain.syncs:
        draft.add("none yet")
        return draft
    usual = gain.sync_milliseconds / 1000 / gain.syncs
    load = member.load if period.is_since_start else member.watched_load
    longest = load.longest_sync if load is not None else 0
    is_unusual = is_slow and (usual > _ADVISED_SYNC_SECONDS or bool(slow_syncs(gain)))
    maximum = f", {_bound_text(longest)}" if longest else ""
    draft.add(f"{seconds_text(usual)}{maximum}{_period_text(period)}", is_unusual=is_unusual)
    return draft


def _add_earlier_stalls(draft: CellDraft, member: Vitals, members: Sequence[Vitals], *, is_unusual: bool) -> None:
    """Add the number of slow fsyncs in the last hour to the cell.

    `doctor` reports symptoms from the whole hour. If the cell showed only the last few seconds, it could appear to
    contradict that report.
    """
    if not (count := stalled_syncs(member, members)):
        return
    if logged := delays_of(member, members, EventKind.SLOW_SYNC):
        longest = f"up to {seconds_text(max(event.seconds for event in logged))}"
    else:
        longest = "over 1 s"
    draft.add(f"{count} took {longest} in the last hour", is_unusual=is_unusual)


def _bound_text(seconds: float) -> str:
    if math.isinf(seconds):
        return f"longest over {seconds_text(LAST_SYNC_BUCKET_SECONDS)}"
    return f"up to {seconds_text(seconds)}"


def _period_text(period: Period) -> str:
    return " since startup" if period.is_since_start else " now"


def _requests(member: Vitals, period: Period, *, is_slow: bool) -> CellDraft:
    draft = CellDraft()
    gain = period.gain
    logged = member.events(EventKind.SLOW_REQUEST)
    if logged:
        slowest = max(logged, key=lambda event: event.seconds)
        what = " ".join(filter(None, (slowest.method, slowest.detail)))
        request = f" ({what})" if what else ""
        draft.add(f"slowest {seconds_text(slowest.seconds)}{request} in the last hour", is_unusual=is_slow)
    if period.slow_requests:
        draft.add(f"{period.slow_requests:,} slow{_period_text(period)}", is_unusual=is_slow)
    for method, failed in Counter(gain.failed_requests).most_common(1):
        draft.add(f"{failed:,} {method} failed{_period_text(period)}", is_unusual=is_slow)
    for method, count in Counter(gain.requests).most_common(1):
        draft.add(f"{count / max(period.seconds, 1):,.0f} {method}/s{_period_text(period)}")
    load = member.load if period.is_since_start else member.watched_load
    if load is not None:
        draft.add(f"CPU {100 * load.processor_seconds / max(period.seconds, 1):.0f}%")
    draft.add(member.pressure if is_slow else "")
    return draft


def _clients(member: Vitals, *, is_near_limit: bool) -> CellDraft:
    draft = CellDraft()
    if member.reading is not None and member.reading.most_files:
        draft.add(
            f"{member.reading.open_files:,} of {member.reading.most_files:,} open files", is_unusual=is_near_limit
        )
    draft.add(member.main_client, is_unusual=is_near_limit)
    return draft
