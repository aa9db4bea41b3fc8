"""Describes a cluster without a quorum: which members run, which do not, and since when there is no leader.

Pure. Called by `rules`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from urllib.parse import urlsplit

from backstay.doctor.facts import Facts, OtherMember
from backstay.doctor.log_lines import time_of
from backstay.text.plural import plural

_BLOCKED = re.compile(
    r"dial tcp \S+: (?:i/o timeout|(?:connect: |getsockopt: )?(?:no route to host|connection timed out))"
)
_NEWEST = 200
_ELECTED = " elected leader "
_LEADERLESS = re.compile(r"is starting a new election|lost leader")


def describe_lost_quorum(facts: Facts) -> str:
    """A sentence with everything that is known about the members."""
    since = leaderless_since(facts.start.last_words.lines) if facts.start.last_words is not None else ""
    when = f", since {since} or earlier" if since else ""
    running, silent = _members(facts)
    total = len(running) + len(silent)
    if total < 2:
        return f"The cluster has no quorum{when}: too few members are alive"
    if not silent:
        return f"All {total} members run, but do not agree on a leader{when}: they may not reach each other"
    does = plural(len(silent), "does", "do")
    answers = f"{_listed(running)} {plural(len(running), 'runs', 'run')}, " if running else ""
    return (
        f"The cluster has no quorum{when}. It needs {total // 2 + 1} of its {total} members: "
        f"{answers}{_listed(silent)} {does} not answer"
    )


def blocked(lines: Sequence[str]) -> bool:
    """Whether a firewall may separate the members: connections to other members time out, and are not refused."""
    return bool(newest_blocked(lines))


def newest_blocked(lines: Sequence[str]) -> str:
    """The newest line about such a connection; "" if there is none."""
    return next((line for line in reversed(lines[-_NEWEST:]) if _BLOCKED.search(line)), "")


def leaderless_since(lines: Sequence[str]) -> str:
    """Since when this member has had no leader, according to its log; "" if the log does not show it."""
    elected = max((number for number, line in enumerate(lines) if _ELECTED in line), default=-1)
    without = (line for line in lines[elected + 1 :] if _LEADERLESS.search(line))
    return next((time for line in without if (time := time_of(line))), "")


def _members(facts: Facts) -> tuple[list[str], list[str]]:
    """The names of the members that run, and the names of the members that do not answer.

    If the members on other hosts are unknown, the endpoints that were asked take the place of the names.
    """
    if facts.others:
        running = ["this member", *(_described(member) for member in facts.others if member.is_running)]
        return running, [_described(member) for member in facts.others if not member.is_running]
    healths = facts.live.healths if facts.live is not None else ()
    running = [str(health.endpoint) for health in healths if health.status is not None]
    return running, [str(health.endpoint) for health in healths if health.status is None]


def _described(member: OtherMember) -> str:
    host = urlsplit(member.url).hostname
    return member.name if host in (None, member.name) else f"{member.name} ({host})"


def _listed(names: Sequence[str]) -> str:
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))
