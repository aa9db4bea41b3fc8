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
"""Problem codes that a silence defers only during an etcd outage, because they can also have other causes."""


def is_deferrable(problem: Problem, *, has_outage: bool) -> bool:
    """Check whether a silence defers the alert for `problem`."""
    return problem.code in UNAVAILABILITY or (has_outage and problem.code in CONSEQUENCES)


def during_silence(
    problem_set: ProblemSet, sent: Collection[str], *, has_outage: bool, repeats: bool
) -> ProblemSet | None:
    """Return the subset of `problem_set` to alert on during a silence, or None if no message should be sent.

    A silence does not resolve alerts, so problems that were already `sent` are kept. If all problems can be deferred,
    their reminders are deferred too, unless `repeats` is true. Set `repeats` for a receiver that resolves alerts when
    they are not resent.
    """
    deferrable = [problem for problem in problem_set.problems if is_deferrable(problem, has_outage=has_outage)]
    if not deferrable:
        return problem_set
    kept = tuple(problem for problem in problem_set.problems if problem not in deferrable or problem.key in sent)
    if not kept or (len(deferrable) == len(problem_set.problems) and not repeats):
        return None
    return replace(problem_set, problems=kept)
