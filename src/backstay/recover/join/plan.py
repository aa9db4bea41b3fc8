"""Builds the plan for joining a cluster, which the CLI displays, the operator confirms and the journal stores.

Planning is read-only. IDs are hexadecimal and durations are estimates.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import OWN, options, suggest
from backstay.host.control_plane import API_SERVER, CONTROLLERS, ETCD
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.recover.bootstrap.plan import (
    LOG_BYTES,
    can_be_guarded,
    exchange_title,
    guard_step,
    staging_beside,
    target_directories,
)
from backstay.recover.host import new_host
from backstay.recover.host.facts import of_host, stop_title
from backstay.recover.host.plan import ID_FORMAT, PlannedStep
from backstay.recover.join.facts import JoinFacts
from backstay.text.notices import Routine, notice_fields
from backstay.text.values import hex_id


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinPlan(new_host.InstallingPlan):
    """The plan for joining a cluster. `peer_urls` are this host's peer URLs, and `endpoints` contains `url` and the
    other members' client URLs.

    `replaced` is the ID of the member to remove, or empty if there is none. `old_member` is the member ID in this
    host's old data. `remaining` lists the members of the old cluster that still need to join.
    """

    url: str
    founder: str
    cluster: str
    peer_urls: tuple[str, ...]
    endpoints: tuple[str, ...]
    replaced: str
    replaced_name: str
    old_member: str
    remaining: tuple[str, ...]
    voters: tuple[str, ...] = ()
    """The names of the voting members that keep running during the join."""
    may_lose_writes: bool = True
    """Whether replacing the member's data may discard writes. This is False only if `founder` is empty and the operator
    does not have to type the member's name.
    """
    gone: tuple[str, ...] = ()
    """The members that the operator has declared permanently lost. They are not included in `remaining`."""
    gives_up_data: bool = False
    """Whether the operator must type the member's name to confirm discarding its data."""

    def join_command(self, member: str) -> str:
        """Return the join command for the next host. `member` is the ID of any current member. It is used as the value
        of `--founder` if the user did not specify that option.
        """
        gone = options("--gone", self.gone)
        return suggest(OWN, "sudo backstay recover --join {} --founder {}{}", self.url, self.founder or member, gone)


def plan_join(facts: JoinFacts, began: datetime, host_root: Path) -> JoinPlan:
    """Build the join plan. Raises `TargetFull` if there is not enough disk space for a WAL."""
    if facts.disk is not None and facts.disk.available < 2 * LOG_BYTES:
        raise errors.TargetFull(
            f"not enough disk space for `{facts.data_directory}`",
            where=facts.disk.mount_point,
            next_step="free up space on this disk without deleting or moving etcd's files, then rerun the command",
        )
    identifier = began.strftime(ID_FORMAT)
    data_target, log_target, exchanges = target_directories(facts, identifier)
    replaced = facts.replaced
    host = of_host(facts, began, host_root)
    present = {member.name for member in facts.members} | {facts.old.own.name, *facts.gone}
    voters = tuple(member.name for member in facts.members if not member.is_learner and member is not replaced)
    plan = JoinPlan(
        **host,
        cluster_name=facts.old.own.name,
        exchanges=exchanges,
        steps=tuple(_steps(facts, host["aside"], exchanges)),
        **notice_fields((*facts.warnings, *_notices(facts, voters))),
        situation=_situation(facts),
        voters=voters,
        gives_up_data=bool(facts.why_healthy),
        may_lose_writes=bool(facts.why_healthy or facts.founder),
        url=facts.url,
        founder=facts.founder,
        cluster=hex_id(facts.cluster_id),
        peer_urls=facts.old.own.peer_urls,
        endpoints=tuple(dict.fromkeys([facts.url, *facts.endpoints])),
        replaced=hex_id(replaced.member_id) if replaced is not None else "",
        replaced_name=(replaced.name or hex_id(replaced.member_id)) if replaced is not None else "",
        old_member=hex_id(facts.old.own.id) if facts.old.own.id else "",
        remaining=tuple(name for member in facts.old.others if (name := member.name) and name not in present),
        gone=facts.gone,
        data_target=data_target,
        log_target=log_target,
        staging=staging_beside(data_target, identifier) if facts.new_files or facts.staged else None,
    )
    if facts.new_files is None:
        return plan
    files = facts.new_files.to_install()
    return replace(
        plan,
        files=files,
        steps=tuple(new_host.with_installation(plan.steps, files, before="check")),
        notices=(*plan.notices, *new_host.notices(facts.new_files, facts.etcd, began)),
        reminders=facts.new_files.reminders,
    )


def _steps(facts: JoinFacts, aside: Path, exchanges: tuple[DirectoryExchange, ...]) -> Iterator[PlannedStep]:
    names = [component.name for component in facts.components]
    own = facts.old.own
    yield PlannedStep(
        name="check", title=f"check that the cluster at {facts.url} can still accept this host", seconds=1.0
    )
    yield PlannedStep(name="stop", title=stop_title(facts, aside), seconds=30.0)
    if facts.replaced is not None:
        yield PlannedStep(
            name="remove",
            title=f"remove the old member {facts.replaced.name or own.name} from the cluster",
            seconds=1.0,
        )
    yield PlannedStep(
        name="add",
        title=f"add {own.name} at {', '.join(own.peer_urls)} as a learner (a non-voting member)",
        seconds=5.0,
    )
    yield PlannedStep(
        name="write",
        title=f"create {exchanges[0].restored} with an empty WAL that records this member's ID",
        seconds=1.0,
    )
    yield PlannedStep(name="exchange", title=exchange_title(exchanges, "new"), seconds=1.0)
    if can_be_guarded(facts):
        yield guard_step(facts)
    yield PlannedStep(
        name=ETCD,
        title="start etcd, wait for it to replicate the data, then promote it to a voting member",
        seconds=15.0,
    )
    if API_SERVER in names:
        where = f"https://{facts.api_server_address}:{facts.api_server_port}/readyz"
        yield PlannedStep(name=API_SERVER, title=f"start {API_SERVER} and wait until {where} returns 200", seconds=15.0)
    if rest := [name for name in CONTROLLERS if name in names]:
        yield PlannedStep(name="controllers", title=f"start {' and '.join(rest)}", seconds=1.0)
    yield PlannedStep(name="compare", title="compare the HashKV of all members at the same revision", seconds=1.0)


def _situation(facts: JoinFacts) -> str:
    name = facts.old.own.name
    if facts.why_healthy:
        return (
            f"joining will replace the data of member {name}, even though that member is healthy or has data that is "
            "missing from the cluster"
        )
    return f"the cluster is running without {name}"


def _notices(facts: JoinFacts, voters: tuple[str, ...]) -> Iterator[str]:
    if len(voters) == 1:
        yield Routine(
            f"do not stop or restart {voters[0]} until this host has joined, because no other member has the data"
        )
    if facts.why_healthy:
        yield Routine(f"{facts.why_healthy}, so you must type this host's etcd member name to confirm")
    if facts.rivals:
        listed = ", ".join(map(str, facts.rivals))
        yield (
            "the kubelet also runs these duplicate manifests, so backstay will permanently move them out of the "
            f"manifest directory: {listed}"
        )
