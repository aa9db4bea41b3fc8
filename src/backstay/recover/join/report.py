"""The report for a completed join. Its JSON fields are stable, and all durations are measured."""

from collections.abc import Mapping
from dataclasses import dataclass

from backstay.host.control_plane import API_SERVER, ETCD
from backstay.recover.join.plan import JoinPlan
lazy from backstay.recover.step_context import Work


@dataclass(frozen=True, slots=True)
class JoinReport:
    """The report for a host whose etcd has joined the cluster as a voting member. `members` contains the name, ID, role
    and URL of each member.

    `revision` and `hash` are identical on all members, or None if authentication prevented the comparison. Each of the
    `next_hosts` must still join by running `next_command`.
    """

    id: str
    joined: str
    url: str
    seconds_to_voter: float
    seconds_to_ready: float
    seconds: Mapping[str, float]
    members: tuple[Mapping[str, str], ...]
    revision: int | None
    hash: int | None
    notes: tuple[str, ...]
    kept: tuple[str, ...]
    next_hosts: tuple[str, ...]
    next_command: str
    journal: str
    problem: str = ""
    """The result of the health assessment after the join, or an empty string if the cluster is healthy."""
    backups: tuple[str, ...] = ()
    """The backups taken after the join, in the form REPO@BACKUP."""
    routine_notes: tuple[str, ...] = ()
    """The entries of `notes` that do not require any action."""


def report(work: Work[JoinPlan]) -> JoinReport:
    """Build the join report from the journal, so that it is the same if the join was resumed."""
    plan = work.plan
    journal = work.journal
    compared = journal.result("compare") or {}
    last = API_SERVER if plan.component(API_SERVER) is not None else ETCD
    notes = [note for step in ("seal", "compare", API_SERVER) for note in (journal.result(step) or {}).get("notes", ())]
    present = {member["name"] for member in compared["members"]}
    return JoinReport(
        id=plan.id,
        joined=plan.cluster_name,
        url=plan.url,
        seconds_to_voter=journal.seconds_until(ETCD),
        seconds_to_ready=journal.seconds_until(last),
        seconds=journal.seconds(),
        members=tuple(compared["members"]),
        revision=compared["revision"],
        hash=compared["hash"],
        notes=(*notes, *plan.reminders),
        kept=tuple((journal.result("exchange") or {}).get("kept", ())),
        next_hosts=tuple(host for host in plan.remaining if host not in present),
        next_command=plan.join_command(compared["members"][0]["id"]),
        journal=str(journal.path),
        routine_notes=tuple((journal.result(API_SERVER) or {}).get("notes", ())),
    )
