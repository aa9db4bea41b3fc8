"""Starts the members of a local cluster and waits until they are ready. This code is shared by cluster creation,
expansion and restart.
"""

import subprocess
from dataclasses import dataclass

from backstay import errors
from backstay.cluster.certificates import files_for
from backstay.cluster.etcd_binary import log_tail
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.local.cluster_json import LocalCluster, LocalMember
from backstay.cluster.local.processes import find_member, has_ended, start_member
from backstay.cluster.start_timeouts import seconds_to_start
from backstay.durable import Disk
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, suggest
from backstay.etcd.client import Client
from backstay.etcd.peer_api import is_version_undecided
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.telemetry import Progress

READY_SECONDS = 90.0
ANSWER_SECONDS = 2.0
POLL_SECONDS = 0.05


@dataclass(frozen=True, slots=True)
class Starter:
    """Starts the members of a local cluster and connects to them. `user` is required if authentication is enabled.

    To control the lifetime of the members, pass a list as `held`. Each started process is then added to that list, and
    exits when its standard input is closed.
    """

    cluster: LocalCluster
    disk: Disk
    clock: Clock
    progress: Progress
    user: str = ""
    password: str = ""
    held: list[subprocess.Popen[bytes]] | None = None

    def start(self, member: LocalMember, initial_cluster: str, state: str) -> None:
        """Start `member` if it is not already running. `initial_cluster` and `state` take effect only on its first start."""
        if find_member(self.cluster, member) is None:
            self.progress.begin(f"starting {member.name}", None)
            entries = arguments(self.cluster, member, initial_cluster, state)
            if self.held is not None:
                # To protect quorum, etcd rejects new members for five seconds after a membership change. A temporary
                # cluster for a restore test does not need this check.
                entries.append("--strict-reconfig-check=false")
            start_member(self.cluster, member, entries, self.disk, held=self.held)

    def client(self, *members: LocalMember) -> Client:
        """Return a client for the given members, or for all members by default."""
        return Client(self.cluster.options(*members, user=self.user, password=self.password), clock=self.clock)

    def wait_until_serving(self, member: LocalMember) -> None:
        """Wait until `member` serves a linearizable read, or rejects it because authentication is required."""
        self.progress.begin(f"waiting for {member.name}", None)
        timeout = seconds_to_start(member.data_directory, READY_SECONDS)
        with self.client(member) as client:
            for _ in poll(self.clock, timeout=timeout, interval=POLL_SECONDS):
                try:
                    client.kv.range(b"health", keys_only=True, timeout_seconds=ANSWER_SECONDS)
                    return
                except BackstayError as problem:
                    if isinstance(problem, REFUSED_AND_ALIVE):
                        return
                    entries = problem
                self.refuse_ended(member)
        raise errors.ClusterNotReady(
            f"member {member.name} is not responding to read requests",
            where=str(self.cluster.log(member)),
            why=entries.why or entries.what,
        ) from entries

    def wait_for_cluster_version(self, member: LocalMember) -> None:
        """Wait until etcd has determined the cluster version. A restored etcd can serve requests before then, but a
        member that joins too early exits as incompatible.
        """
        for _ in poll(self.clock, timeout=READY_SECONDS, interval=POLL_SECONDS):
            if not is_version_undecided(member.peer_url, self.cluster.credentials()):
                return
        raise errors.ClusterNotReady(
            f"new members cannot join {member.name}",
            where=str(self.cluster.log(member)),
            why="etcd has not determined the cluster version yet",
        )

    def refuse_ended(self, member: LocalMember) -> None:
        """Raise `EtcdDoesNotStart`, including the end of the member's log, if `member` is no longer running."""
        identity = find_member(self.cluster, member)
        if identity is None or has_ended(identity):
            log = self.cluster.log(member)
            raise errors.EtcdDoesNotStart(
                f"member {member.name} (etcd {self.cluster.program.version}) exited unexpectedly",
                where=str(log),
                why=log_tail(log),
                next_step="check the end of the member's log; to stop the other members, run "
                f"`{suggest(OWN, 'backstay cluster down --directory {}', self.cluster.directory)}`",
            )


def arguments(cluster: LocalCluster, member: LocalMember, initial_cluster: str, state: str) -> list[str]:
    """Return the etcd command-line arguments for `member`."""
    entries = [
        f"--name={member.name}",
        f"--data-dir={member.data_directory}",
        f"--listen-client-urls={member.client_url}",
        f"--advertise-client-urls={member.client_url}",
        f"--listen-peer-urls={member.peer_url}",
        f"--initial-advertise-peer-urls={member.peer_url}",
        f"--initial-cluster={initial_cluster}",
        f"--initial-cluster-state={state}",
        f"--initial-cluster-token={cluster.token}",
        "--logger=zap",
    ]
    return [*entries, *files_for(cluster.pki).etcd] if cluster.is_tls else entries
