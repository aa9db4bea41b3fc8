"""Decides which problems a silence defers: that etcd, a member or a host is unavailable, and what follows from that. Pure.

The lists are closed, so that a new kind of problem is alerted during a silence. prometheus-rules.yaml repeats `UNAVAILABILITY`.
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
"""The problems that can have other causes too, and are therefore deferred only while etcd has an outage."""


def is_deferrable(problem: Problem, *, has_outage: bool) -> bool:
    """Check whether a silence defers the alert about `problem`."""
    return problem.code in UNAVAILABILITY or (has_outage and problem.code in CONSEQUENCES)


def during_silence(
    problem_set: ProblemSet, sent: Collection[str], *, has_outage: bool, repeats: bool
) -> ProblemSet | None:
    """Return the part of `trouble` to alert during a silence, or None if no message may be sent.

    A silence resolves no alert, so the problems whose keys were `sent` before it stay. Their reminders are deferred, unless the
    receiver would resolve an alert that nobody `repeats`.
    """
    deferrable = [problem for problem in problem_set.problems if is_deferrable(problem, has_outage=has_outage)]
    if not deferrable:
        return problem_set
    kept = tuple(problem for problem in problem_set.problems if problem not in deferrable or problem.key in sent)
    if not kept or (len(deferrable) == len(problem_set.problems) and not repeats):
        return None
    return replace(problem_set, problems=kept)
