"""Standby mode, in which this host's control plane is stopped while its cluster is recovered on another host.

The static pod manifests are moved to a directory next to the kubelet's manifest directory, and etcd's data stays in
place. There are several ways to leave standby:

* `--from` creates a cluster and `--join` joins one. The new plan takes over the moved manifests.
* `--rollback` restarts the control plane unchanged.
* `--resume` restarts a member of a recovered cluster with its current data.
* `--rollback --before ID` restarts such a member with the data from before that recovery.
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
    """The plan for putting this host on standby, which keeps its etcd stopped during a recovery.

    * `founder`: the host that may create the new cluster, or "" if the user did not specify one.
    * `is_founding`: whether this host has already started creating the cluster and may continue.
    * `leaving`: the ID of this host's member, if the host is leaving its cluster permanently.
    * `endpoints`: the members to contact in order to remove that member.
    * `left`: duplicate manifests that an earlier recovery moved aside. They are not moved back, because the kubelet
      would run them too and start a second etcd.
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
    """Create the plan for putting this host on standby, which keeps its etcd stopped. If an earlier recovery moved the
    static pod manifests to the directory `aside`, the plan reuses that directory.

    `recovered` is the ID of the recovery in which this host became a member of its current cluster, or "" if there is
    none. `founder` is the host that may create the new cluster, and `is_founding` is true if this host has already
    started to create it (see `StandByPlan`).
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
    """Return a warning if the local member is running and may be the last member that has data. Otherwise, return "".

    If it were stopped first, members whose data was wiped could form an empty cluster (see `stop_order`). This host
    cannot rule that out, because a wiped member that keeps restarting looks the same as a dead one. No warning is
    needed if the local member is serving requests, because a majority of the members then has its data.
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
    """Return the summary of a host on standby, extended with the host's vote on which member should bootstrap the
    recovered cluster.
    """
    if plan.is_founding:
        state = RECOVERING
    elif plan.founder:
        state = BOUND
    else:
        state = STANDING_BY
    return replace(survivor, state=state, founder=plan.founder, at=plan.id)


def later_than(seen: Iterable[Survivor], began: datetime) -> datetime:
    """Choose a start time that makes a new plan the most recent one, even if the hosts' clocks differ.

    This is normally `began`. If a host in `seen` reports that time or a later one, the result is one second after the
    latest reported time.
    """
    return max([began, *(datetime.fromtimestamp(seconds_of(survivor.at) + 1, UTC) for survivor in seen if survivor.at)])


def refuse_unknown_founder(founder: str, facts: HostFacts, remembered: Iterable[Member]) -> None:
    """Raise `Usage` if the member chosen to start the recovered cluster (`founder`) is not listed in this host's files
    or backups. The check is skipped if the files list only this host's member.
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
    """Raise `StartPrevented` if the local member is serving requests but, once stopped, would be unable to join
    `founder`, the first member of the recovered cluster.

    A member that is not serving requests may always be stopped. Its host can then agree that `founder` creates the
    cluster, so the recovery does not have to wait until this host is repaired.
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
