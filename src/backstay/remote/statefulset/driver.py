"""The recovery of several hosts, for pods: the outage is a scale to zero, and the CronJob makes the backup at the end."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import version_numbers
from backstay.cluster.membership import ANSWER_SECONDS, UNANSWERED
from backstay.recover import JoinReport
from backstay.recover.rollback import RollbackLoss
from backstay.recover.states import State
from backstay.remote.recovery.driver import Driver
from backstay.remote.recovery.plan import Action, ClusterPlan
from backstay.remote.recovery.request import Request
from backstay.remote.ssh import RemoteHost
from backstay.remote.statefulset.backups import start_backup
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.interference import refuse_interference
from backstay.remote.statefulset.pod_control import POLL_SECONDS
from backstay.remote.statefulset.volume import UPLOADS, append_to_upload
from backstay.repository.record.entries import Entry
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import retry
from backstay.snapshot.opened import source_error
from backstay.verdict.source_options import SourceOptions

_PIECE_BYTES = 1 << 20
_DURING_RESTART = (*UNANSWERED, errors.JoinRefused)
"""A join is refused while another member does not answer."""
_OLDEST_IMAGE = (3, 6)
"""No image of an earlier release of etcd has that script."""


class StatefulSetDriver(Driver):
    """It needs all volumes: a pod whose volume it cannot hold might start with the old data."""

    def __init__(self, volumes: Volumes, request: Request, gone: tuple[str, ...], administrator: str) -> None:
        super().__init__(volumes.hosts, request, gone, administrator)
        self._volumes, self._set = volumes, volumes.statefulset

    def provide(self, source: SourceOptions) -> SourceOptions:
        """Send a file of this machine to the first Job. To roll it forward, each log may be the best."""
        file = Path(source.text).resolve()
        if not file_status.is_file(file):
            return source
        names = self._hosts.names if source.rolls_forward else self._hosts.names[:1]
        path = self._upload(file, names)
        return replace(source, text=path if source.rolls_forward else f"{names[0]}:{path}")

    def checked(self, plan: ClusterPlan) -> ClusterPlan:
        refuse_interference(self._volumes, plan, is_paused=self._request.skip_preflight)
        self._volumes.control.require_permissions()
        first = self._set.pod_names[0]
        starts_first = any(part.host == first for part in plan.doing(Action.BOOTSTRAP, Action.JOIN))
        if starts_first and self._volumes.states[first].lacks_etcdctl_user:
            plan = replace(plan, notices=(*plan.notices, *login_notices(first, self._set.container["image"])))
        if plan.source is None:
            return plan
        notices = [f"PVC {claim} was not read and may contain newer backups" for claim in self._volumes.unread_claims]
        return replace(plan, notices=(*plan.notices, *notices), scaled=str(self._set))

    def plan_to_resume(self) -> ClusterPlan:
        plan = super().plan_to_resume()
        refuse_interference(self._volumes, plan, is_paused=True)
        _, was_uploaded, file = (plan.source.options.text if plan.source else "").partition(UPLOADS)
        if was_uploaded and file_status.is_file(Path(file)):  # the copy has ended with the earlier Job
            self._upload(Path(file), self._doing(Action.BOOTSTRAP))
        return plan

    def plan_to_roll_back(self, cluster_name: str) -> tuple[ClusterPlan, list[RollbackLoss]]:
        plan, losses = super().plan_to_roll_back(cluster_name)
        refuse_interference(self._volumes, plan, is_paused=True)
        return plan, losses

    def record(self, entry: Entry) -> None:
        """A Job has no repository. The next backup of the CronJob records the recovery, or its rollback."""

    def _snapshot_reminder(self) -> str:
        return "take a new snapshot now, because the new WAL cannot be replayed on top of older backups"

    def _check_hosts(self) -> None:
        for problem in self._hosts.unreachable.values():
            raise problem
        if left := [claim for name in self._gone for claim in self._set.left_claims(name)]:
            raise errors.MembersUnaccounted(
                f"a member specified with --gone still has a PVC, which may contain newer data: {', '.join(left)}",
                next_step="scale the StatefulSet up to include all members, and omit --gone",
            )
        super()._check_hosts()

    def _join(self, name: str, first: str, url: str, member: str) -> JoinReport:
        self._start_recovered()
        return super()._join(name, first, url, member)

    def _run_step[T](self, step: Callable[[], T]) -> T:
        """A start script may restart etcd after it has served: Bitnami's does on pod 0, once it has set the password."""
        with contextlib.suppress(*_DURING_RESTART):
            return step()  # it may take longer than the time for the further attempts
        return retry(step, SystemClock(), on=_DURING_RESTART, timeout=ANSWER_SECONDS, interval=POLL_SECONDS)

    def _next_problem(self, plan: ClusterPlan, unrouted: str) -> str:
        """Such a restart is no problem of the cluster."""
        if not super()._next_problem(plan, unrouted):
            return ""
        with contextlib.suppress(errors.ClusterUnavailable):
            self._run_step(self._require_serving)
        return super()._next_problem(plan, unrouted)

    def _start_recovered(self) -> None:
        """Somebody may have scaled the StatefulSet down while the recovery was interrupted."""
        control = self._volumes.control
        for name in self._parts:
            if (
                self._state is State.RUNNING
                and self._has_begun(name)
                and name not in control.held
                and not self._set.pod(name)
            ):
                control.start(name)

    def _begin_outage(self) -> None:
        self._volumes.control.stop_all()

    def _end_outage(self) -> None:
        self._set.restore_replicas()

    def _end_rollback(self) -> None:
        self._end_outage()

    def _back_up(self) -> tuple[list[str], list[str]]:
        cronjob = self._volumes.cronjob
        return [], [start_backup(self._set, cronjob)] if cronjob and self._doing(Action.BOOTSTRAP) else []

    def _upload(self, file: Path, names: Sequence[str]) -> str:
        def send(host: RemoteHost) -> str:
            try:
                with file.open("rb") as content:
                    while True:
                        piece = content.read(_PIECE_BYTES)
                        path = host.call(append_to_upload, str(file), piece, file.stat().st_mtime)
                        if not piece:
                            return path
            except OSError as problem:
                raise source_error(problem, file) from problem

        return self._hosts.run(send, names)[names[0]]


def login_notices(first_pod: str, image: str) -> list[str]:
    """Warn if the plan starts `first_pod` with Bitnami's password but without ETCDCTL_USER.

    With a password, Bitnami's newest start script lists the members without logging in, and exits if etcd refuses. ETCDCTL_USER
    would fix that, but it breaks the older scripts, which pass --user. backstay cannot see which script an image has, so it
    neither refuses the plan nor sets the variable.
    """
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    if "." in tag and version_numbers(tag) < _OLDEST_IMAGE:
        return []
    return [
        f"if an etcd password is set, the latest Bitnami startup script cannot start {first_pod} with existing data. "
        'If that pod logs "Failed to enable etcd authentication", set the environment variable ETCDCTL_USER to '
        "root:PASSWORD on the pods, then continue with --resume"
    ]
