"""Causes on the host itself, which keep etcd from starting although its data is valid.

`rules_of_files` puts them before all rules about data, because a restore does not help against these causes.
"""

from __future__ import annotations

from backstay.doctor import host_commands
from backstay.doctor.rule import Command, Rule

_FOLLOWS = frozenset(
    {"etcd-not-running", "etcd-not-listening", "member-unreachable", "directory-no-member", "api-server-not-ready"}
)


def _rule(cause: str, code: str, sentence: str, command: Command) -> Rule:
    return Rule(cause, frozenset({code}), sentence, command, explains=_FOLLOWS)


RULES_OF_HOSTS = (
    _rule(
        "mount-silent",
        "mount-blocks",
        "A mounted file system does not answer, and doctor cannot finish without it. If etcd's files are there, etcd waits too",
        host_commands.reach_server,
    ),
    Rule(
        "etcd-not-running",
        frozenset({"unit-masked"}),
        "etcd does not run, because somebody has masked its unit",
        host_commands.unmask,
        explains=_FOLLOWS | {"nothing-starts-etcd", "no-installation"},
    ),
    _rule(
        "wrong-directory",
        "file-system-unsuitable",
        "etcd's data is on a file system on which etcd cannot work",
        host_commands.use_local_disk,
    ),
    _rule(
        "wrong-directory",
        "log-directory-mounted",
        "etcd cannot create its write-ahead log, because it cannot replace the directory of --wal-dir, such as a mount point",
        host_commands.move_log_inside,
    ),
    _rule(
        "disk-full",
        "space-refused",
        "The file system with etcd's data has free space, but refuses it to etcd",
        host_commands.show_quota,
    ),
    _rule(
        "settings-wrong",
        "write-forbidden",
        "A setting of etcd's unit or container makes its data directory read-only",
        host_commands.allow_writing,
    ),
    _rule(
        "out-of-memory",
        "memory-refused",
        "The kernel refuses to map etcd's database into memory",
        host_commands.allow_memory,
    ),
    _rule("settings-wrong", "threads-refused", "etcd may not create enough threads", host_commands.allow_threads),
    _rule(
        "settings-wrong",
        "program-incompatible",
        "The program of etcd does not run on this host",
        host_commands.choose_program,
    ),
    _rule(
        "etcd-not-running",
        "dependency-failed",
        "systemd has not started etcd, because another unit that etcd needs has failed",
        host_commands.start_dependency,
    ),
    _rule(
        "etcd-not-running",
        "unit-command-failed",
        "etcd's unit does not start, because another command in it fails (ExecStartPre= or ExecStartPost=)",
        host_commands.show_failed_command,
    ),
    _rule(
        "kubelet-fails",
        "cgroups-unsuitable",
        "The Kubernetes server of this host ends at once, because the kernel lacks a cgroup that it needs",
        host_commands.offer_cgroups,
    ),
    _rule(
        "settings-wrong",
        "notice-ignored",
        "systemd ends etcd after the start timeout, because it ignores etcd's message that etcd is ready",
        host_commands.heed_notice,
    ),
)
