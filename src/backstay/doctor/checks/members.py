"""Compares the members with each other and with the manifest: leader, lag, learners and addresses."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlsplit

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts, LiveFacts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.etcd.messages.results import Member
from backstay.host.bootstrap_guard_manifest import is_guarded
from backstay.text.values import hex_id

LAG_LIMIT = 5000

NO_LEADER = findings.declare(
    "no-leader",
    Severity.ERROR,
    "A member of etcd has no leader, so it accepts no writes.",
    "start the members that are down, until more than half of all members run; if enough run, check that they reach each "
    "other's peer port (usually 2380)",
)
MEMBER_LAGS = findings.declare(
    "member-lags",
    Severity.WARNING,
    "A member applies writes much later than the others. Usually its disk or its network is slow.",
    "run `sudo backstay doctor --probe` on the host of this member, which measures its disk",
)
LEARNER = findings.declare(
    "learner",
    Severity.NOTE,
    "A member is a learner: it copies the data, but does not vote and does not count for the quorum.",
    "when the learner has copied all data, make it a voting member with `backstay ctl member promote ID`",
)
MEMBER_NOT_STARTED = findings.declare(
    "member-not-started",
    Severity.WARNING,
    "A member was added to the cluster, but its etcd has never started. It counts for the quorum, so the cluster "
    "survives the failure of fewer members.",
    "start etcd on the host of this member, or remove the member with `backstay ctl member remove ID`",
)
MEMBERS_DIFFER_FROM_MANIFEST = findings.declare(
    "members-differ-from-manifest",
    Severity.WARNING,
    "--initial-cluster in etcd's manifest or unit lists other members than the cluster has. etcd uses this list only if "
    "it has lost its data.",
    "correct --initial-cluster in etcd's manifest or unit; this is not urgent",
)
EVEN_MEMBERS = findings.declare(
    "even-members",
    Severity.NOTE,
    "The cluster has an even number of voting members. The last member adds no safety: a cluster of 4 survives the "
    "loss of only one member, just like a cluster of 3.",
    "add or remove one member, so that the number is odd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Check what the members answered."""
    live = facts.live
    if live is None or not live.answers:
        for other_member in (member for member in facts.others if member.is_unstarted):
            yield MEMBER_NOT_STARTED.at(
                f"member {other_member.name}", f"added for {urlsplit(other_member.url).hostname}, but never started"
            )
        return
    yield from _statuses(live)
    if live.members is None:
        return
    yield from _membership(live.members)
    wanted = (facts.installation.flags.get("initial-cluster", "") if facts.installation is not None else "").split(",")
    named = {url.partition("=")[2] for url in wanted if "=" in url}
    present = {url for member in live.members for url in member.peer_urls}
    is_own_alone = (
        is_guarded(facts.installation.flags) and named <= present if facts.installation is not None else False
    )
    if named and named != present and not is_own_alone:
        yield MEMBERS_DIFFER_FROM_MANIFEST.at(
            "the cluster",
            f"--initial-cluster has {', '.join(sorted(named))}; the cluster has {', '.join(sorted(present))}",
        )


def _statuses(live: LiveFacts) -> Iterator[Finding]:
    highest = max(member.status.raft_applied_index for member in live.healths if member.status is not None)
    for health in live.healths:
        status = health.status
        if status is None:
            continue
        subject = f"member {health.endpoint}"
        if not status.leader:
            yield NO_LEADER.at(subject, "this member reports that it has no leader")
        if highest - status.raft_applied_index > LAG_LIMIT:
            yield MEMBER_LAGS.at(subject, f"{highest - status.raft_applied_index} log entries behind the newest member")
        if status.is_learner:
            yield LEARNER.at(subject, f"the learner has the ID {hex_id(status.header.member_id)}")


def _membership(members: tuple[Member, ...]) -> Iterator[Finding]:
    for member in members:
        if not member.name:
            yield MEMBER_NOT_STARTED.at(
                f"member {hex_id(member.member_id)}",
                f"added with the peer URL {', '.join(member.peer_urls)}, but never started",
            )
    voters = [member for member in members if not member.is_learner]
    if len(voters) % 2 == 0:
        yield EVEN_MEMBERS.at("the cluster", f"{len(voters)} voting members")


CHECK = Check("members", "leader, lag and membership", examine)
