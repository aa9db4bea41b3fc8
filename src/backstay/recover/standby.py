"""Standby mode, in which this host's control plane is stopped while its cluster is recovered on another host.

The manifests are moved to a directory next to the kubelet's, and the data stays in place. The host later creates a
cluster (`--from`) or joins one (`--join`), and that plan takes over the manifests. `--rollback` restarts the control
plane unchanged. A member of a recovered cluster can restart in two ways: `--resume` uses its current data, and
`--rollback --before ID` uses the data from before that recovery.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import OWN, advice, suggest
from backstay.etcd.health import serves_reads
from backstay.formats.membership import Member
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.host.discovery import HostFiles
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, stored
from backstay.recover.bootstrap.survivors import BOUND, RECOVERING, STANDING_BY, Survivor
from backstay.recover.host.facts import HostFacts, of_host, stop_title
from backstay.recover.host.plan import HostPlan, PlannedStep
from backstay.recover.host.reachability import (
    PeerSettings,
    find_obstacles,
    handshake_obstacles,
    read_peer_settings,
    refuse_unreachable,
)
from backstay.recover.peers import accepts, with_short_deadline
from backstay.recover.remove_member import LeavePlan
from backstay.recover.votes import seconds_of
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.verdict.membership import name_of
from backstay.verdict.state import FIRST_REVISION


@dataclass(frozen=True, slots=True, kw_only=True)
class StandByPlan(HostPlan):
    """The plan for putting this host on standby.

    If the host is leaving its cluster permanently, `leaving` is the ID of its member, which is removed through the
    members at `endpoints`.

    `left` lists duplicate manifests that an earlier recovery moved aside. They are not restored because the kubelet
    would run them too and start a second etcd. `founder` is the host that may create the new cluster, or "" if the user
    did not specify one. `is_founding` is true if this host has already started creating the cluster and may continue.
    """

    founder: str = ""
    is_founding: bool = False
    leaving: str = ""
    endpoints: tuple[str, ...] = ()
    left: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StandByReport:
    """The report for a host that is now on standby. `survivor` is a one-line summary of its data, to be passed to the
    host that creates the new cluster.
    """

    id: str
    host: str
    survivor: str
    aside: str
    journal: str
    founder: str = ""


def plan_stand_by(
    facts: HostFacts,
    began: datetime,
    host_root: Path,
    aside: Path | None,
    leaving: LeavePlan | None = None,
    recovered: str = "",
    founder: str = "",
    *,
    is_founding: bool = False,
) -> StandByPlan:
    """Create the plan for putting this host on standby. If an earlier recovery moved manifests to `aside`, the plan
    reuses that directory.

    `recovered` is the ID of the recovery in which this host became a member of its current cluster, or "" if there is
    none. See `StandByPlan` for `founder` and `is_founding`.
    """
    host = of_host(facts, began, host_root, aside)
    return StandByPlan(
        **host,
        cluster_name=facts.cluster_name,
        data_target=facts.data_directory,
        log_target=None,
        exchanges=(),
        steps=(
            *(
                [PlannedStep(name="remove", title=f"remove {leaving.name} from the cluster", seconds=1.0)]
                if leaving
                else ()
            ),
            PlannedStep(
                name="stop",
                title=stop_title(facts, host["aside"]),
                seconds=30.0,
            ),
            PlannedStep(name="look", title="inspect the etcd data on this host", seconds=2.0),
        ),
        notices=leaving.notices if leaving is not None else (_rollback_notice(recovered, founder),),
        founder=founder,
        is_founding=is_founding,
        leaving=leaving.member if leaving is not None else "",
        endpoints=leaving.endpoints if leaving is not None else (),
        left=_copies_in(host["aside"], facts),
    )


def _copies_in(aside: Path, facts: HostFacts) -> tuple[str, ...]:
    own = {Path(component.place).name for component in facts.components}
    return (
        tuple(sorted(path.name for path in aside.iterdir() if path.name not in own))
        if file_status.is_dir(aside)
        else ()
    )


def stop_order_warning(facts: HostFacts, clock: Clock) -> str:
    """Return a warning if the local member is running and may be the last one with data, otherwise "".

    A single host cannot distinguish a dead member from a wiped one that keeps restarting, so the operator must stop the
    members in the order defined by `stop_order`. A member that is serving requests cannot be the last one, because a
    majority has its data.
    """
    own, etcd = stored(facts.data_directory), facts.etcd
    if len(own.members) < 3 or own.revision <= FIRST_REVISION or not is_locked(facts.data_directory / "member/snap/db"):
        return ""
    if serves_reads(with_short_deadline([etcd.endpoint], etcd.credentials), clock=clock):
        return ""
    return (
        "this may be the last running member that still has data. Stop the members that have lost their data first, "
        "because they could otherwise form an empty cluster. If you use --hosts, backstay stops the members in the "
        "correct order"
    )


def _rollback_notice(recovered: str, founder: str) -> str:
    if founder:
        return advice(
            "the control plane on this host will remain stopped until {} has created the new cluster and this host "
            "has joined it. If {} cannot create the cluster, run `backstay recover --rollback` for instructions on "
            "restarting this host",
            founder,
            founder,
        )
    stands = "the control plane on this host will remain stopped until this host creates or joins a cluster"
    if not recovered:
        return advice("{}; to restart it with its old data, run `backstay recover --rollback`", stands)
    back = suggest(OWN, "backstay recover --rollback --before {}", recovered)
    return advice(
        "{}. To restart with the current data, run `backstay recover --resume`. To roll back to the data from before "
        "the recovery, run `{}`",
        stands,
        back,
    )


def line_with_vote(survivor: Survivor, plan: StandByPlan) -> Survivor:
    """Return the summary of a host on standby, with its vote for the founding member added."""
    if plan.is_founding:
        state = RECOVERING
    elif plan.founder:
        state = BOUND
    else:
        state = STANDING_BY
    return replace(survivor, state=state, founder=plan.founder, at=plan.id)


def later_than(seen: Iterable[Survivor], began: datetime) -> datetime:
    """Return the start time for a new plan: `began`, or a later time if a host in `seen` reports the same or a later
    time.

    This ensures that the new plan is treated as the most recent even if the hosts' clocks differ.
    """
    return max([began, *(datetime.fromtimestamp(seconds_of(survivor.at) + 1, UTC) for survivor in seen if survivor.at)])


def refuse_unknown_founder(founder: str, facts: HostFacts, remembered: Iterable[Member]) -> None:
    """Raise `Usage` if `founder` is not one of the members listed in this host's files or backups. The check is skipped
    if the files do not list any other member.
    """
    names = {name_of(member) for member in known_members(facts.etcd, members_on_disk(facts.etcd))}
    names.add(facts.cluster_name)
    if len(names) > 1 and founder not in (*names, *map(name_of, remembered)):
        raise errors.Usage(
            f"the cluster has no member named `{founder}`",
            where="--for",
            why=f"its members are {', '.join(sorted(names))}",
        )


def refuse_unable_to_join(founder: str, facts: HostFacts, host: Host, clock: Clock) -> None:
    """Raise `StartPrevented` if the local member is serving requests and would be unable to join `founder` after the
    recovery.

    If the member is not serving requests, this host may always vote for `founder`, so that the cluster can be recovered
    before this host is repaired.
    """
    etcd = facts.etcd
    listed = (member for member in known_members(etcd, members_on_disk(etcd)) if name_of(member) == founder)
    running = [PeerSettings(name=founder, urls=one.peer_urls) for one in listed if any(map(accepts, one.peer_urls))]
    obstacles = find_obstacles([PeerSettings(name=founder)], [read_peer_settings(etcd, host)], clock.now())
    obstacles = obstacles or list(handshake_obstacles(running, etcd, HostFiles(host.root)))
    if obstacles and serves_reads(with_short_deadline([etcd.endpoint], etcd.credentials), clock=clock):
        refuse_unreachable(obstacles, skip=False)


def report_of(plan: StandByPlan, survivor: str, journal: Path) -> StandByReport:
    """Build the standby report, including the summary line to pass to the host that creates the new cluster."""
    return StandByReport(
        id=plan.id,
        host=plan.cluster_name,
        survivor=survivor,
        aside=str(plan.aside),
        journal=str(journal),
        founder=plan.founder,
    )
