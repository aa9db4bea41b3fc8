"""Pure functions that find false claims in backstay's output: an unjustified all-clear, or an incorrect time, state or host."""

import re
from collections.abc import Iterator
from datetime import datetime, timedelta

from tests.support.referee.truth import Period, Speaker, Statement, Truth

ALL_GOOD = "[all good]"
"""The marker that represents a green status in the text version of a console page."""
_ALL_CLEAR = {
    Speaker.STATUS: re.compile(r"\A(OK\b|All \d+ clusters are OK)"),
    Speaker.DOCTOR: re.compile(r"No problems found"),
    Speaker.CONSOLE: re.compile(re.escape(ALL_GOOD)),
    Speaker.END_OF_ALERT: re.compile(r"Backups of \S+ (have resumed after missed runs|are succeeding again)"),
}
_ETCD_IS_WELL = re.compile(
    r"No errors found|etcd is accepting requests, but (some readings|had problems)|etcd is currently up|etcd: +healthy|"
    r"The etcd problem in cluster \S+ is resolved|are being archived again|"
    r"The only member is healthy|(?<!No )etcd responds"
)
_BACKUPS_ARE_WELL = re.compile(r"The backups are OK")
_SILENT_MEMBER = re.compile(
    r"(?:does not answer|is not responding|timed out)[^.(]*\(member (cp\d+)\b|\b(cp\d+) is not serving"
)
_OTHER_CLUSTER = ": an etcd from a different cluster"
_NO_MEMBER = re.compile(r"All etcd members are unavailable|found no healthy etcd member")
_FULL_DISK = re.compile(r"The etcd data disk is full")
_LOSS = re.compile(r"etcd was wiped or restored|has lost data|Data loss detected")
_END_OF_LOSS = re.compile(r"The data loss alert for \S+ is resolved")
_DELETED = re.compile(r"(?:DELETED|Deleted): namespace (\S+?)(?: \([^)]*\))?, (?:today|on \d+ \w+) at (\d\d:\d\d)")
_TIME = r"(?:\d+ [A-Z][a-z]{2} (?:\d{4} )?)?(\d\d:\d\d)(?::\d\d)?"
_SAVED_BEFORE_LOSS = re.compile(
    rf"The last restore point before the data loss is from {_TIME}|The backup from {_TIME}(?: UTC)? contains the data"
)
_AGE = r"(\d+) (s|min|h|days?)"
_LAST_BACKUP = re.compile(rf"the last backup is {_AGE} old", re.IGNORECASE)
_CHANGES = re.compile(rf"Changes were last archived {_AGE} ago")
_UNITS = {"s": "seconds", "min": "minutes", "h": "hours", "day": "days", "days": "days"}
_HOST = re.compile(r"\bcp\d+\b")
_SLACK = timedelta(minutes=1)
"""The tolerance for time comparisons, because the test and the command read the clock at slightly different moments."""


def false_sentences(said: Statement, truth: Truth) -> list[str]:
    """Check backstay's output (`said`) against what actually happened (`truth`), and return a message for each false claim."""
    checks = (_all_clears, _members, _states, _times, _ages)
    return [f"{said}: {fault}" for check in checks for fault in check(said, truth)]


def _all_clears(said: Statement, truth: Truth) -> Iterator[str]:
    """Yield a message for each false claim that everything works.

    An all-clear from `status`, the console or an alert is false if etcd or its backups are broken. An all-clear from
    `doctor` is also false if kubectl does not work.
    """
    hosts = [said.host] if said.host else truth.hosts
    broken = []
    if truth.serving is not None and not all(host in truth.serving for host in hosts):
        broken.append("etcd")
    if said.speaker is Speaker.DOCTOR and truth.kubectl_works is False:
        broken.append("kubectl")
    if (
        broken
        and (found := _ETCD_IS_WELL.search(said.text))
        and not (found[0] == "etcd responds" and "etcd" not in broken)
    ):
        yield f"`{found[0]}`, but {broken[0]} does not work"
    if truth.backups_work is False:
        broken.append("the backups")
        if found := _BACKUPS_ARE_WELL.search(said.words):
            yield f"`{found[0]}`, but the backups do not work"
    if said.speaker in _ALL_CLEAR and broken and (found := _ALL_CLEAR[said.speaker].search(said.text.lstrip())):
        yield f"`{found[0]}`, but this does not work: {', '.join(broken)}"


def _members(said: Statement, truth: Truth) -> Iterator[str]:
    for name in sorted(set(_HOST.findall(said.words)) - set(truth.hosts)):
        yield f"there is no host {name}"
    if truth.serving is None:
        return
    for found in _SILENT_MEMBER.finditer(said.words):
        if found[1] and said.host in truth.cut_off:
            continue  # A partitioned host cannot reach healthy members either.
        if found[1] in truth.apart and said.words.startswith(_OTHER_CLUSTER, found.end()):
            continue
        if (name := found[1] or found[2]) in truth.serving:
            yield f"`{found[0]}`, but {name} serves"
    if said.host in truth.serving and (found := _NO_MEMBER.search(said.words)):
        yield f"`{found[0]}`, but {said.host} serves"


def _states(said: Statement, truth: Truth) -> Iterator[str]:
    if truth.full_disks is not None and not truth.full_disks and (found := _FULL_DISK.search(said.words)):
        yield f"`{found[0]}`, but no disk is full"
    if truth.has_lost_data is False and (found := _LOSS.search(said.words)):
        yield f"`{found[0]}`, but nothing is lost"
    if truth.has_lost_data and (found := _END_OF_LOSS.search(said.words) or _all_clear_of(said)):
        yield f"`{found[0]}`, but etcd has lost data"
    if truth.deleted is not None:
        for name, time in _DELETED.findall(said.words):
            if name not in truth.deleted:
                yield f"the namespace {name} was not deleted"
            elif not _has_minute(truth.deleted[name], time):
                yield f"the namespace {name} was not deleted at {time}"


def _all_clear_of(said: Statement) -> re.Match[str] | None:
    is_about_data = said.speaker in (Speaker.STATUS, Speaker.DOCTOR, Speaker.CONSOLE)
    return _ALL_CLEAR[said.speaker].search(said.text.lstrip()) if is_about_data else None


def _times(said: Statement, truth: Truth) -> Iterator[str]:
    if truth.saved_before_loss is None or not _LOSS.search(said.words):
        return
    for found in _SAVED_BEFORE_LOSS.finditer(said.words):
        if not _has_minute(truth.saved_before_loss, found[1] or found[2]):
            yield f"`{found[0]}`, but the last saved state before the loss is of {truth.saved_before_loss.latest:%H:%M}"


def _has_minute(period: Period, minute: str) -> bool:
    """Check whether the time `minute` (HH:MM) falls within `period`."""
    time = period.earliest.replace(second=0, microsecond=0)
    while time <= period.latest:
        if f"{time:%H:%M}" == minute:
            return True
        time += timedelta(minutes=1)
    return False


def _ages(said: Statement, truth: Truth) -> Iterator[str]:
    for pattern, period in ((_LAST_BACKUP, truth.last_backup), (_CHANGES, truth.changes_saved)):
        if period is not None and (found := pattern.search(said.words)) and not _is_age(found, period, said.time):
            yield f"`{found[0]}`, but that was between {period.earliest:%d %H:%M} and {period.latest:%d %H:%M}"


def _is_age(found: re.Match[str], period: Period, now: datetime) -> bool:
    """Check whether a reported age is consistent with `period`, given that ages are rounded down to their unit."""
    unit = timedelta(**{_UNITS[found[2]]: 1})
    age = int(found[1]) * unit
    return now - age - unit - _SLACK <= period.latest and period.earliest <= now - age + _SLACK
