"""Runs a temporary multi-member etcd cluster to test that a restored data directory can be expanded into a cluster.

As in a real recovery, one member has the data, and the others join as learners, replicate it and are promoted. Peers
and clients need certificates that exist only in the scratch directory, so other local users cannot read the data
through the loopback ports. The members exit when the `with` block ends or when this process is killed.
"""

import os
import random
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.cluster.certificates import PkiOptions, make_plan, write_certificates
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.local import grow
from backstay.cluster.local.cluster_json import LocalCluster
from backstay.cluster.local.members import Starter
from backstay.cluster.local.plan import UpOptions, plan_up
from backstay.durable import Disk, translated
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress

_DIRECTORY_MODE = 0o700


@contextmanager
def rehearsed(
    program: EtcdProgram,
    data_directory: Path,
    scratch_dir: Path,
    member_count: int,
    *,
    user: str,
    password: str,
    disk: Disk,
    clock: Clock,
    progress: Progress,
) -> Iterator[LocalCluster]:
    """Expand `data_directory` into a temporary cluster of `member_count` members, and yield it once all members
    respond.

    `scratch_dir` is a new directory for the cluster's other files. Errors from `plan_up` and `grow.grow` are
    propagated.
    """
    options = UpOptions(
        scratch_dir, program, "drill", member_count, data_directory, tls=True, user=user, password=password
    )
    cluster = plan_up(options, random.SystemRandom(), progress).cluster
    with translated(scratch_dir):
        for directory in (scratch_dir, cluster.data):
            disk.make_directory(directory, _DIRECTORY_MODE)
    write_certificates(make_plan(PkiOptions(cluster.pki), clock.now()), disk, os.urandom)
    held: list[subprocess.Popen[bytes]] = []
    try:
        grow.grow(Starter(cluster, disk, clock, progress, user, password, held))
        yield cluster
    finally:
        # Stop the members one at a time, because the leader waits for several seconds if there is no running member to
        # transfer leadership to.
        for process in held:
            assert process.stdin is not None
            process.stdin.close()  # Closing stdin stops the member; see `linked_command`.
            process.wait()
