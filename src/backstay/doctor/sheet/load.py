"""The rows of a member's load: its syncs, its requests with the processor, and its clients."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from statistics import mean

from backstay.doctor.facts import Facts
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, seconds_text
from backstay.doctor.vitals.counters import Period, period_until
from backstay.doctor.vitals.episodes import Course
from backstay.doctor.vitals.log_events import EventKind
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import Sign, find_symptoms, slow_syncs
from backstay.errors.unknown import known

_ADVISED_SYNC_SECONDS = 0.01
"""etcd's documentation asks for syncs below this time."""


def load_cells(member: Vitals, members: Sequence[Vitals]) -> list[Cell]:
    """The numbers are of the seconds in which doctor has watched, or else of the life of the process."""
    if member.reading is None:
        return []
    signs = {one.sign for one in find_symptoms(members) if one.member == member.name and one.course is not Course.OVER}
    life = period_until(member.reading, None)
    watched = member.observation.period
    is_slow = Sign.REQUESTS in signs
    drafts = {
        Row.SYNCS: _syncs(member, watched if watched is not None and watched.gain.syncs else life, is_slow=is_slow),
        Row.REQUESTS: _requests(member, watched or life, is_slow=is_slow),
        Row.CLIENTS: _clients(member, is_near_limit=Sign.OPEN_FILES in signs),
    }
    return [cell for row, draft in drafts.items() for cell in draft.cells(row, member.name, is_local=member.is_local)]


def probe_cells(facts: Facts, own: str) -> list[Cell]:
    """The syncs of --probe, for a member whose own are unknown."""
    draft = CellDraft()
    if times := known(facts.sync_seconds):
        draft.add(f"{seconds_text(mean(times))}, up to {seconds_text(max(times))}, in doctor's own test")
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
    draft.add(seconds_text(usual) + (f", up to {seconds_text(longest)}" if longest else ""), is_unusual=is_unusual)
    return draft


def _requests(member: Vitals, period: Period, *, is_slow: bool) -> CellDraft:
    draft = CellDraft()
    gain = period.gain
    logged = member.events(EventKind.SLOW_REQUEST)
    if logged:
        slowest = max(logged, key=lambda event: event.seconds)
        what = " ".join(filter(None, (slowest.method, slowest.detail)))
        draft.add(f"slowest {seconds_text(slowest.seconds)}" + (f" ({what})" if what else ""), is_unusual=is_slow)
    if period.slow_requests:
        draft.add(f"{period.slow_requests:,} slow", is_unusual=is_slow)
    for method, failed in Counter(gain.failed_requests).most_common(1):
        draft.add(f"{failed:,} {method} failed", is_unusual=is_slow)
    for method, count in Counter(gain.requests).most_common(1):
        draft.add(f"{count / max(period.seconds, 1):,.0f} {method}/s")
    load = member.load if period.is_since_start else member.watched_load
    if load is not None:
        draft.add(f"CPU {100 * load.processor_seconds / max(period.seconds, 1):.0f} %")
    draft.add(member.pressure if is_slow else "")
    return draft


def _clients(member: Vitals, *, is_near_limit: bool) -> CellDraft:
    draft = CellDraft()
    if member.reading is not None and member.reading.most_files:
        draft.add(f"{member.reading.open_files:,} of {member.reading.most_files:,} files", is_unusual=is_near_limit)
    draft.add(member.main_client, is_unusual=is_near_limit)
    return draft
