"""Limits of the machine: program, processor, file descriptors, and the lock on the database."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

PROCESSOR_UNSUPPORTED = findings.declare(
    "processor-unsupported",
    Severity.ERROR,
    "etcd does not start on this type of processor unless the environment variable ETCD_UNSUPPORTED_ARCH allows it.",
    "in etcd's manifest or unit, set ETCD_UNSUPPORTED_ARCH to the name of the processor in etcd's log, such as `arm`",
)
FEW_FILES = findings.declare(
    "few-files",
    Severity.ERROR,
    "etcd does not start, because its limit of open files is 150 or less.",
    "set LimitNOFILE=65536 in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)
DATABASE_LOCKED = findings.declare(
    "database-locked",
    Severity.ERROR,
    "Another process has locked etcd's database, and etcd waits until that process ends.",
    "end the process that has locked the database; often it is a second etcd, or a tool that reads the database",
)

PROGRAM_UNUSABLE = findings.declare(
    "program-unusable",
    Severity.ERROR,
    "systemd cannot run the program in etcd's unit: the program, its working directory or its user does not exist, or the "
    "program is built for another processor.",
    "create what is missing, or correct ExecStart=, WorkingDirectory= or User= in etcd's unit; then start etcd",
)
CONTAINER_UNUSABLE = findings.declare(
    "container-unusable",
    Severity.ERROR,
    "docker has created etcd's container, but cannot start it. Often the command after the name of the image begins with a flag, "
    "and not with `etcd`.",
    "remove the container with `sudo docker rm NAME`, and create it again with a corrected command",
)

OUT_OF_MEMORY = findings.declare(
    "out-of-memory",
    Severity.ERROR,
    "The kernel kills etcd, because etcd needs more memory than this host has, or than its systemd unit or container "
    "may use.",
    "give etcd more memory: raise MemoryMax= in its systemd unit or the memory limit of its container, or stop other "
    "programs on this host",
)
SERVICE_TYPE_WRONG = findings.declare(
    "service-type-wrong",
    Severity.ERROR,
    "systemd stops etcd after the start timeout, because the Type= in etcd's unit is wrong: systemd waits until the "
    "program forks or ends, and etcd does neither.",
    "set Type=notify in etcd's unit, run `sudo systemctl daemon-reload`, then start etcd",
)

FEWEST_FILES = 150
"""etcd reserves this number of files for itself."""
SUPPORTED = ("x86_64", "amd64", "aarch64", "arm64", "ppc64le", "s390x")


def examine(facts: Facts) -> Iterator[Finding]:
    """Findings about an etcd that does not serve; none if it does."""
    installation, start = facts.installation, facts.start
    if installation is None or facts.serves:
        return
    if installation.start_problem:
        yield CONTAINER_UNUSABLE.at(f"container {installation.container}", installation.start_problem)
    elif start.program_problem:
        yield PROGRAM_UNUSABLE.at(str(installation.program or installation.found_in), start.program_problem)
    allowed = {"ETCD_UNSUPPORTED_ARCH", "unsupported-arch"} & set(installation.flags)
    if start.machine and start.machine not in SUPPORTED and not allowed:
        yield PROCESSOR_UNSUPPORTED.at("this host", f"the processor is of type {start.machine}")
    if installation.service_type in ("forking", "oneshot", "dbus"):
        yield SERVICE_TYPE_WRONG.at(str(installation.found_in), f"Type={installation.service_type}")
    limit = installation.open_files.partition(":")[0]
    if limit.isdigit() and int(limit) <= FEWEST_FILES:
        yield FEW_FILES.at(str(installation.found_in), f"LimitNOFILE={installation.open_files}")
    if start.lock is not None:
        names = {process.pid: process.name for process in facts.processes}
        own = {process.pid for process in facts.etcd_processes}
        if start.lock.pid in names and (start.lock.waiting or start.lock.pid not in own):
            who = f"process {start.lock.pid} ({names[start.lock.pid]}) has locked this file"
            yield DATABASE_LOCKED.at(f"{facts.data_dir}/member/snap/db", who)


CHECK = Check("machine", "processor, file descriptors and locks", examine)
