"""Adapts the multi-host recovery to a StatefulSet. The cluster is stopped by scaling to zero, and the final backup is
taken by the CronJob.
"""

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
"""The errors that can occur while a member restarts. `JoinRefused` is included because no member can join while another
is not responding.
"""
_OLDEST_IMAGE = (3, 6)
"""The earliest etcd version whose Bitnami image may contain the startup script described in `login_notices`."""


class StatefulSetDriver(Driver):
    """Runs a recovery on the pods of a StatefulSet. All volumes must be reachable, because a pod might otherwise start
    with its old data.
    """

    def __init__(self, volumes: Volumes, request: Request, gone: tuple[str, ...], administrator: str) -> None:
        super().__init__(volumes.hosts, request, gone, administrator)
        self._volumes, self._set = volumes, volumes.statefulset

    def provide(self, source: SourceOptions) -> SourceOptions:
        """Upload a local source file to the first Job. To roll it forward, upload it to every Job, because any of them
        may have the best WAL.
        """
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
        if was_uploaded and file_status.is_file(Path(file)):  # The uploaded copy was deleted with the previous Job.
            self._upload(Path(file), self._doing(Action.BOOTSTRAP))
        return plan

    def plan_to_roll_back(self, cluster_name: str) -> tuple[ClusterPlan, list[RollbackLoss]]:
        plan, losses = super().plan_to_roll_back(cluster_name)
        refuse_interference(self._volumes, plan, is_paused=True)
        return plan, losses

    def record(self, entry: Entry) -> None:
        """Do nothing, because a Job has no repository to record the event in. The CronJob's next backup records a
        recovery, but not a rollback.
        """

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
        """Run a step, retrying it if etcd restarts. A startup script may restart etcd after it has begun serving
        requests. For example, Bitnami's script does this on pod 0 after setting the password.
        """
        with contextlib.suppress(*_DURING_RESTART):
            # The retry timeout starts after the first attempt, because that attempt alone may take longer than the
            # timeout.
            return step()
        return retry(step, SystemClock(), on=_DURING_RESTART, timeout=ANSWER_SECONDS, interval=POLL_SECONDS)

    def _next_problem(self, plan: ClusterPlan, unrouted: str) -> str:
        """Return any problem that remains after the recovery, checking twice so that a restart by the startup script is
        not reported as a problem.
        """
        if not super()._next_problem(plan, unrouted):
            return ""
        with contextlib.suppress(errors.ClusterUnavailable):
            self._run_step(self._require_serving)
        return super()._next_problem(plan, unrouted)

    def _start_recovered(self) -> None:
        """Start any recovered pods that are missing, because the StatefulSet may have been scaled down while the
        recovery was interrupted.
        """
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
    """Return a warning that `first_pod` may fail to start because it has a Bitnami password but no ETCDCTL_USER. Images
    older than `_OLDEST_IMAGE` are not affected.

    Bitnami's latest startup script lists the members without authenticating, and exits if etcd refuses. Setting
    ETCDCTL_USER fixes this but breaks the older scripts, which pass --user. backstay cannot tell which script an image
    contains, so it only warns and does not set the variable.
    """
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    if "." in tag and version_numbers(tag) < _OLDEST_IMAGE:
        return []
    return [
        f"if an etcd password is set, the latest Bitnami startup script cannot start {first_pod} with existing data. "
        'If that pod logs "Failed to enable etcd authentication", set the environment variable ETCDCTL_USER to '
        "root:PASSWORD on the pods, then continue with --resume"
    ]
