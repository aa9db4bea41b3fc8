"""The steps that join this host to a cluster, called by the `recovery` module.

Each step can safely be repeated, so that a join can be resumed after the process is killed:

    killed after                 the resumed join finds                and continues by
    the old member was removed   no member at this host's address      adding a learner
    the learner was added        a learner that has never started      writing a WAL with the learner's ID
    the data was swapped         that WAL in the data directory        starting etcd
    etcd began to replicate      part of the data                      starting etcd, which replicates the rest
"""

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace

from backstay import errors
from backstay.cluster.hash_check import REFUSED_AND_ALIVE, agreed
from backstay.cluster.learner_directory import write_joining_directory
from backstay.cluster.membership import Membership
from backstay.cluster.start_timeouts import lasts, newest_write, seconds_to_start
from backstay.errors.suggest import advice
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import AlarmType, Member
from backstay.host.control_plane import API_SERVER, ETCD, is_locked
from backstay.host.member.data_dir_swap import remove_tree
from backstay.recover.bootstrap import verify
from backstay.recover.host import control_plane
from backstay.recover.host.bootstrap_guard import install_guard, update_guard
from backstay.recover.host.new_host_steps import install_files, restart_kubelet, uninstall_files
from backstay.recover.join.comparison import compare_learner, compare_voter
from backstay.recover.join.plan import JoinPlan
from backstay.recover.peers import ASK_SECONDS, accepts
from backstay.recover.step_context import Act, Result, Work
from backstay.sources.live import LiveSource
from backstay.text.values import ClusterId, MemberId, hex_id


class LearnerRemoved(errors.MembershipStuck):
    """The joining member was removed from the cluster, so the join cannot be resumed."""


class IncompleteCopy(errors.MembersDisagree):
    """The joining member did not receive all of the cluster's data and was removed from the cluster."""


def check(work: Work[JoinPlan]) -> Result:
    """Check that the cluster has quorum and that the founding member specified in the plan still belongs to it."""
    with _membership(work) as membership:
        known = {hex_id(member.member_id) for member in membership.members()}
    if work.plan.founder and work.plan.founder not in known:
        raise errors.FounderUnknown(
            f"the cluster no longer has a member with ID {work.plan.founder}",
            where=work.plan.url,
            why=f"its member IDs are {', '.join(known)}",
            next_step=advice(
                "do not use `--resume`. Run `sudo backstay recover --stand-by`, then retry the join with --founder "
                "set to the ID of a current member of the recovered cluster"
            ),
        )
    return {}


def remove(work: Work[JoinPlan]) -> Result:
    """Remove this host's old member from the cluster. This must be done first because etcd refuses to add a member
    while a voting member is down.
    """
    with _membership(work) as membership:
        membership.remove(MemberId(int(work.plan.replaced, 16)), work.plan.replaced_name)
    return {}


def add(work: Work[JoinPlan]) -> Result:
    """Add a learner at this host's address and return its member ID, which the `write` step needs."""
    work.progress.begin("adding this member", None)
    with _membership(work) as membership:
        added = membership.add_learner(work.plan.peer_urls, work.plan.cluster_name)
    return {"member": hex_id(added.member_id)}


def write(work: Work[JoinPlan]) -> Result:
    """Delete any files left by an interrupted attempt, then create the new data directory with a WAL that contains the
    new member's ID.
    """
    plan = work.plan
    added = work.journal.result("add")
    assert added is not None, "a member is added before its log is written"
    for leftover in (plan.data_target, plan.log_target):
        if leftover is not None:
            remove_tree(leftover, work.disk)
    member = MemberId(int(added["member"], 16))
    cluster = ClusterId(int(plan.cluster, 16))
    write_joining_directory(plan.data_target, plan.log_target, member, cluster, work.disk)
    control_plane.give_to_owner(plan, plan.data_target, plan.log_target)
    return {}


def guard_manifest(work: Work[JoinPlan]) -> Result:
    """Install the bootstrap guard: update etcd's configuration to list only this member, so that etcd does not create a
    new cluster on an empty disk.
    """
    return install_guard(work, work.plan.peer_urls)


def start_etcd(work: Work[JoinPlan]) -> Result:
    """Start etcd as a learner, wait for it to replicate the data, promote it to a voting member and wait until it
    accepts requests.
    """
    plan = work.plan
    component = plan.component(ETCD)
    with _membership(work) as membership:
        if component is not None:
            work.progress.begin("starting etcd", None)
            work.member(component).start_learner(lambda: _wait_copied(work, membership))
        _wait_copied(work, membership)
        work.progress.begin("waiting for etcd to catch up", None)
        _remove_if_different(work, membership, compare_learner(membership, _learner_options(work)))
        membership.promote(
            plan.peer_urls,
            plan.cluster_name,
            check=lambda: _refuse_removed(membership, plan),
            has_copied=lambda: newest_write(plan.data_directory),
        )
        work.progress.begin("waiting for etcd", None)
        verify.wait_until_serving(work)
        _remove_if_different(work, membership, compare_voter(membership, verify.client_options(work)))
    return {}


def _remove_if_different(work: Work[JoinPlan], membership: Membership, difference: str) -> None:
    """Remove the new member and raise `IncompleteCopy` if its data differs from the cluster's, so that this host's API
    server does not read incomplete data.
    """
    if not difference:
        return
    added = work.journal.result("add")
    assert added is not None
    name = work.plan.cluster_name
    membership.remove(MemberId(int(added["member"], 16)), name)
    raise IncompleteCopy(
        f"{name} did not receive all of the cluster's data, so backstay removed it from the cluster",
        where=work.plan.url,
        why=f"the member has applied the entire Raft log, but {difference}. This can happen if the cluster was once "
        "started from a database file without the matching WAL",
        next_step=advice(
            "do not use `--resume`. The existing members still have their data, but new members cannot join this "
            "cluster. Cancel this join with `sudo backstay recover --stand-by`. Then stop the clients, save a "
            "snapshot from another member and recover all hosts from that snapshot"
        ),
    )


def start_api_server(work: Work[JoinPlan]) -> Result:
    """Start the API server. The next host can already join during this step, because a join requires only this host's etcd."""
    remaining = work.plan.remaining
    return control_plane.start_api_server(work, f"; {remaining[0]} can join now" if remaining else "")


def compare(work: Work[JoinPlan]) -> Result:
    """Check that all members have the same data at a common revision."""
    work.progress.begin("comparing the members", None)
    with _membership(work) as membership, contextlib.ExitStack() as opened:
        membership.settle()
        members = sorted(membership.members(), key=lambda member: member.name)
        (own,) = verify.client_options(work).endpoints
        located = locate_members(members, _options(work, str(own), *work.plan.endpoints), work.clock)
        clients = {
            member.name: opened.enter_context(
                Client(_options(work, str(located[member.member_id].endpoint)), clock=work.clock)
            )
            for member in members
            if member.member_id in located
        }
        same = agreed(clients, work.clock, work.plan.url)
        notes = _settle_quota(
            work, membership, opened.enter_context(Client(_options(work, str(own)), clock=work.clock))
        )
    return {
        "notes": notes,
        "members": [_describe(member) for member in members],
        "revision": same.revision if same is not None else None,
        "hash": same.hash if same is not None else None,
    }


def _settle_quota(work: Work[JoinPlan], membership: Membership, own: Client) -> list[str]:
    """Clear a NOSPACE alarm caused by the join, and return a note for the report if an alarm remains.

    A new member replays the leader's Raft log, including writes that exhausted the quota before an earlier repair.
    Defragmentation is not recorded in the log, so the new member can exceed the quota again.
    """
    maintenance = own.maintenance
    try:
        alarms = membership.ask(lambda: maintenance.alarms(AlarmType.NOSPACE))
    except errors.BackstayError as problem:
        return [f"cannot determine whether etcd accepts writes because its alarms could not be listed: {problem}"]
    with contextlib.suppress(errors.BackstayError):
        member = maintenance.status().header.member_id
        if any(alarm.member_id == member for alarm in alarms):
            work.progress.begin("defragmenting this member", None)
            maintenance.defragment(timeout_seconds=seconds_to_start(work.plan.data_directory, work.deadlines.etcd))
            if maintenance.status().database_size_bytes < (LiveSource(own).quota() or 0):
                maintenance.deactivate_alarm(member, AlarmType.NOSPACE)
                alarms = maintenance.alarms(AlarmType.NOSPACE)
    return ["etcd is rejecting writes because of a NOSPACE alarm: fix this with `doctor --fix`"] if alarms else []


ACTS: Mapping[str, Act] = {
    "files": install_files,
    "kubelet": restart_kubelet,
    "check": check,
    "stop": control_plane.stop,
    "remove": remove,
    "add": add,
    "write": write,
    "exchange": control_plane.exchange,
    "seal": guard_manifest,
    ETCD: start_etcd,
    API_SERVER: start_api_server,
    "controllers": control_plane.start_controllers,
    "compare": compare,
}


def undo(work: Work[JoinPlan]) -> tuple[str, ...]:
    """Restore this host to its state before the join. The new member stays in the cluster's member list and must be
    removed separately.
    """
    work.etcd.restore_start_limits()
    control_plane.put_old_data_back(work, written_by="write")
    remove_tree(work.plan.data_target, work.disk)
    uninstall_files(work)
    if not work.journal.has_begun("stop"):
        return ()
    update_guard(work, work.plan.peer_urls)
    return control_plane.start_all_again(work)


def _refuse_removed(membership: Membership, plan: JoinPlan) -> None:
    """Raise `LearnerRemoved` if the joining member has been removed from the cluster, because the ID of a removed
    member cannot be reused.
    """
    members = membership.members()
    if any(set(plan.peer_urls) & set(member.peer_urls) for member in members):
        return
    founder = plan.founder or hex_id(members[0].member_id)
    raise LearnerRemoved(
        f"{plan.cluster_name} was removed from the cluster while this host was joining",
        where=plan.url,
        why="an administrator or a controller removed the member. If you use Cluster API, set `spec.paused` on the "
        "Cluster object before you retry the join",
        next_step=advice(
            "do not use `--resume`, which would wait forever. To retry the join, run `sudo backstay recover "
            "--stand-by`, then `sudo backstay recover --join {} --founder {}`",
            plan.url,
            founder,
        ),
    )


@contextlib.contextmanager
def _membership(work: Work[JoinPlan]) -> Iterator[Membership]:
    with Client(_options(work, *work.plan.endpoints), clock=work.clock) as client:
        yield Membership(client=client, clock=work.clock, where=work.plan.url, refusal=errors.MembershipStuck)


def _options(work: Work[JoinPlan], *urls: str) -> ConnectionOptions:
    return ConnectionOptions.of(urls, work.credentials)


def _learner_options(work: Work[JoinPlan]) -> ConnectionOptions:
    """Return connection options without a user name and password, because a learner rejects authentication requests."""
    options = work.etcd.connection(work.plan.client_url, work.credentials.without_login())
    return replace(options, dial_timeout_seconds=ASK_SECONDS, command_timeout_seconds=ASK_SECONDS)


def _describe(member: Member) -> dict[str, str]:
    role = "learner" if member.is_learner else "voter"
    return {"name": member.name, "id": hex_id(member.member_id), "role": role, "url": ", ".join(member.client_urls)}


def _wait_copied(work: Work[JoinPlan], membership: Membership) -> None:
    """Wait until the learner reaches the Raft index that the cluster had applied when the wait began.

    A startup script may block client access to etcd until it is a voting member. In that case, rely on the leader,
    which refuses to promote a learner that has not caught up.
    """
    plan = work.plan
    work.progress.begin("waiting for etcd to replicate the data", None)
    wanted = membership.ask(membership.client.maintenance.status).raft_applied_index
    database = plan.data_directory / "member/snap/db"
    followed_inode = None

    def runs_without_clients() -> bool:
        return is_locked(database) and not accepts(plan.client_url)

    def follow_snapshot() -> None:
        """Append one Raft entry each time a snapshot from the leader replaces the learner's database.

        In an idle cluster, the learner's applied index would not advance without a new entry. Only one entry is
        appended per snapshot, because further entries would be mistaken for replication progress.
        """
        nonlocal followed_inode
        with contextlib.suppress(OSError):
            if (inode := database.stat().st_ino) != followed_inode and membership.append_entry():
                followed_inode = inode

    def has_copied() -> bool:
        _refuse_removed(membership, plan)
        follow_snapshot()
        if work.etcd.may_hide_from_clients and lasts(runs_without_clients, work.clock):
            return True
        try:
            with Client(_learner_options(work), clock=work.clock) as client:
                return client.maintenance.status().raft_applied_index >= wanted
        except REFUSED_AND_ALIVE:
            # etcd responds to clients only after it has applied the Raft entry that publishes its own member
            # attributes.
            return True

    def complain() -> None:
        raise errors.ClusterUnavailable("the new member has not finished replicating the data")

    membership.until(
        has_copied, complain, f"replicating to {plan.cluster_name}", lambda: newest_write(plan.data_directory)
    )
