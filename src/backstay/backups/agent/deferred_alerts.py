"""Decide which alerts a silence defers: those caused directly or indirectly by etcd, a member or a host being
unavailable. This module performs no I/O.

The codes are listed explicitly so that new kinds of problem still trigger alerts during a silence. `UNAVAILABILITY` is
duplicated in prometheus-rules.yaml.
"""

from collections.abc import Collection
from dataclasses import replace

from backstay.backups.agent.problems import Problem, ProblemSet

UNAVAILABILITY = frozenset(
    {
        "checks-unfinished",
        "cluster-unavailable",
        "deadline-exceeded",
        "endpoint-unreachable",
        "etcd-crashes",
        "etcd-unstable",
        "host-silent",
        "member-lags",
        "member-unreachable",
        "no-etcd-found",
        "no-healthy-endpoint",
        "no-leader",
        "run-killed",
        "stream-broken",
    }
)
CONSEQUENCES = frozenset({"archive-behind", "archive-failing", "archive-stopped", "snapshot-stale"})
"""Problems that an etcd outage can cause, but that can have other causes. A silence postpones their alerts only while a
member is down.
"""


def is_deferrable(problem: Problem, *, has_outage: bool) -> bool:
    """Check whether a silence defers the alert for `problem`."""
    return problem.code in UNAVAILABILITY or (has_outage and problem.code in CONSEQUENCES)


def during_silence(
    problem_set: ProblemSet, sent: Collection[str], *, has_outage: bool, repeats: bool
) -> ProblemSet | None:
    """Return the problems to alert on during a silence, or None if no message should be sent.

    Problems whose alert was already sent (`sent`) stay in the result, because a silence must not resolve an alert. If
    the silence covers every problem, reminders normally stop too. Set `repeats` to keep sending them to a receiver that
    resolves an alert unless it is resent.
    """
    deferrable = [problem for problem in problem_set.problems if is_deferrable(problem, has_outage=has_outage)]
    if not deferrable:
        return problem_set
    kept = tuple(problem for problem in problem_set.problems if problem not in deferrable or problem.key in sent)
    if not kept or (len(deferrable) == len(problem_set.problems) and not repeats):
        return None
    return replace(problem_set, problems=kept)
