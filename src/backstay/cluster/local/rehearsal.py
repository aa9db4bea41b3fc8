"""A cluster of several real members that exists for a `with` block, to test that a restored directory can grow into a cluster.

It starts like a real recovery: one member has the data; the others join as learners, copy everything, and are promoted. Peers
and clients need certificates that exist only in the scratch directory, so other users of this machine cannot read the data through
the loopback ports. The members end with the block, and also if this process is killed.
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
    """Let `data_directory` grow to `member_count` members, and wait until all answer.

    `scratch_dir` is a new directory for the other files. Raises the errors of `plan_up` and `grow.grow`.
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
        # End one member after the other: a leader waits for seconds if it finds no running member to hand over to.
        for process in held:
            assert process.stdin is not None
            process.stdin.close()  # this ends the member: see `linked_command`
            process.wait()
