"""Replaces a member that lost its ephemeral data with its pod, while all other members remain healthy.

    pause rolling updates -> remove the member, add a learner -> recreate the pod -> promote -> resume updates

The other members have every acknowledged write, and none of them is restarted. If the command is rerun, it keeps a new
member that is healthy or still catching up, and otherwise starts again.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from backstay import errors
from backstay.cluster.membership import ANSWER_SECONDS
from backstay.host.logs import SERVES
from backstay.kube.safe_access import mapping
from backstay.recover.step_errors import add_last_error
from backstay.remote.login import Login
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.interference import refuse_template_managers
from backstay.remote.statefulset.join_template import JoinTemplate, joining, pod_in_replacement
from backstay.remote.statefulset.member_calls import PodMember, ask_pod, promote_member, renew_member
from backstay.remote.statefulset.pod_control import POLL_SECONDS
from backstay.remote.statefulset.pod_facts import ends_with_pod
from backstay.remote.statefulset.pod_log import log_lines
from backstay.remote.statefulset.workload import StatefulSet
from backstay.runtime.clock import Clock
from backstay.runtime.wait import wait_until
from backstay.text.values import MemberId
from backstay.verdict.state import MemberState

_WITHOUT_DATA = re.compile("has already been bootstrapped|tocommit.* is out of range|permanently removed from")
"""The errors that etcd logs when it starts without a WAL in a cluster that already knows its member ID. If the member
has been replaced before, etcd reports that the ID was permanently removed.
"""
_LINES_OF_A_START = 100
_FEWEST_MEMBERS = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementPlan:
    """The plan for replacing the member in one pod. `others` lists the healthy pods.

    If `serves` is true, the new member is already healthy and only the StatefulSet's settings need to be restored.
    """

    statefulset: str
    pod: str
    member: str
    peer_urls: tuple[str, ...]
    old_id: MemberId | None
    others: tuple[str, ...]
    serves: bool
    is_copying: bool = False
    """Whether an earlier attempt already started the learner, so that it only needs to be promoted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementReport:
    """The result of replacing a member. If any pods are `outdated`, the updateStrategy has been left at OnDelete.
    `problem` is empty if all members are healthy.
    """

    replaced: str
    outdated: tuple[str, ...]
    problem: str


def pods_without_data(statefulset: StatefulSet) -> list[str]:
    """Return the pods whose etcd log shows that their ephemeral data was lost when they were recreated.

    The log is the only reliable indicator, because a pod without a readiness probe is briefly ready after each start.
    """

    def lacks_data(name: str) -> bool:
        if not ends_with_pod(statefulset, name):
            return False
        lines = log_lines(statefulset, name)
        if len(lines) < _LINES_OF_A_START and not any(SERVES in line for line in lines):
            lines += log_lines(statefulset, name, previous=True)
        return any(map(_WITHOUT_DATA.search, lines))

    return list(filter(lacks_data, statefulset.pod_names))


def pod_to_replace(statefulset: StatefulSet) -> str:
    """Return the pod whose member can be replaced automatically, or "" if there is none."""
    if len(statefulset.pod_names) < _FEWEST_MEMBERS:
        return ""
    if (begun := pod_in_replacement(statefulset)) in statefulset.pod_names:
        return begun
    lost = pods_without_data(statefulset)
    return lost[0] if len(lost) == 1 and joining(statefulset.container) is not None else ""


class Replacement:
    """Plans and performs the replacement of one pod's member. `is_paused` means that the user has paused any controller
    that manages the StatefulSet.
    """

    def __init__(self, volumes: Volumes, pod: str, login: Login, clock: Clock, *, is_paused: bool) -> None:
        self._volumes = volumes
        self._pod = pod
        self._login = login
        self._clock = clock
        self._is_paused = is_paused
        self._template = JoinTemplate(volumes.statefulset, pod, clock)

    def plan(self) -> ReplacementPlan:
        """Plan the replacement without changing anything. Raises `JoinRefused`, `StartPrevented`, `ApiForbidden` or the
        error of a Job that could not run.
        """
        for problem in self._volumes.hosts.unreachable.values():
            raise problem
        refuse_template_managers(self._volumes.statefulset, is_paused=self._is_paused)
        self._template.require_permissions()
        self._volumes.control.require_permissions_for(self._pod)
        return self._check()

    def carry_out(self, plan: ReplacementPlan) -> ReplacementReport:
        """Perform the replacement. Raises `JoinRefused` if the cluster has changed since `plan` was created, and
        `MembershipStuck` or `ComponentStuck` if a step fails.
        """
        if self._check() != plan:
            raise _refusal(self._pod, "the cluster has changed since the plan was created", "rerun the command")
        self._template.hold()
        if not plan.serves:
            if not plan.is_copying:
                self._start_learner(plan)
            self._promote(plan)
        if not wait_until(lambda: not self._silent(), self._clock, timeout=ANSWER_SECONDS, interval=POLL_SECONDS):
            return ReplacementReport(replaced=self._pod, outdated=(), problem="not all members are healthy")
        return ReplacementReport(replaced=self._pod, outdated=self._template.release(), problem="")

    def _check(self) -> ReplacementPlan:
        statefulset = self._volumes.statefulset
        state = mapping(statefulset.status_in(statefulset.pod(self._pod)), "state")
        runs = "running" in state and self._pod not in pods_without_data(statefulset)
        return plan_replacement(str(statefulset), self._pod, self._ask_all(), runs=runs)

    def _start_learner(self, plan: ReplacementPlan) -> None:
        helper = self._volumes.hosts[plan.others[0]]
        control = self._volumes.control
        helper.call(renew_member, self._login, plan.old_id, plan.peer_urls, plan.member)
        try:
            self._template.edit()
            control.recreate(self._pod)
        finally:
            self._template.revert()
        control.start(self._pod)

    def _promote(self, plan: ReplacementPlan) -> None:
        helper = self._volumes.hosts[plan.others[0]]
        control = self._volumes.control
        try:
            helper.call(promote_member, self._login, plan.peer_urls, plan.member)
        except errors.MembershipStuck as problem:
            if logged := control.last_error(self._pod):
                add_last_error(problem, logged)
            problem.next_step = (
                "the other members are still healthy. Replicating a large database can take several minutes, so if "
                "the member is still catching up, rerun the command to keep waiting"
            )
            raise

    def _ask_all(self) -> dict[str, PodMember]:
        return self._volumes.hosts.run(lambda host: host.call(ask_pod, self._login))

    def _silent(self) -> list[str]:
        return [name for name, member in self._ask_all().items() if not member.state.serves]


def plan_replacement(
    statefulset: str, pod: str, members: Mapping[str, PodMember], *, runs: bool = False
) -> ReplacementPlan:
    """Plan the replacement of the etcd member in `pod`. `members` maps each pod to the state of its member. Set `runs`
    if etcd is running in `pod` and has not reported missing data.

    Raises `JoinRefused` if the member cannot be replaced.
    """
    own = members[pod].state
    others = {name: member.state for name, member in members.items() if name != pod}
    _require_one_cluster(pod, own, others)
    listed = next(iter(others.values())).lists
    if not listed:
        raise _refusal(pod, "etcd did not return its member list", "if etcd requires a password, add --user NAME")
    old = next((one for one in listed if set(one.peer_urls) & set(own.peer_urls)), None)
    remaining = [one for one in listed if one is not old]
    if {one.id for one in remaining} != {other.id for other in others.values()}:
        raise _refusal(
            pod,
            "the remaining pods do not match the remaining etcd members",
            "compare etcd's member list with the pods",
        )
    initial = set(members[pod].initial_peer_urls)
    if initial and initial != {*own.peer_urls, *(url for one in remaining for url in one.peer_urls)}:
        raise _refusal(
            pod,
            "--initial-cluster in the pod template does not list these members, so etcd would fail to join",
            "set updateStrategy to OnDelete so that the pods do not restart, then correct the flag",
        )
    return ReplacementPlan(
        statefulset=statefulset,
        pod=pod,
        member=own.name,
        peer_urls=own.peer_urls,
        old_id=old.id if old is not None else None,
        others=tuple(others),
        serves=own.serves,
        is_copying=runs and old is not None and old.is_learner,
    )


def _require_one_cluster(pod: str, own: MemberState, others: Mapping[str, MemberState]) -> None:
    if silent := [name for name, other in others.items() if not other.serves]:
        raise _refusal(
            pod,
            f"etcd is not serving requests in {', '.join(silent)}",
            "wait for that member to recover, and do not delete any pods",
        )
    serving = [*others.values(), *([own] if own.serves else [])]
    if len({one.cluster_id for one in serving}) > 1:
        raise _refusal(
            pod, "the pods belong to different etcd clusters", "save a snapshot of each cluster and compare them"
        )


def _refusal(pod: str, why: str, next_step: str) -> errors.BackstayError:
    return errors.JoinRefused(
        f"the etcd member in {pod} cannot be replaced now, so nothing was changed", why=why, next_step=next_step
    )
