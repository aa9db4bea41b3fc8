"""Decide whether etcd needs a compaction so urgently that it cannot wait for an unavailable repository."""

import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.defragment.room import local_directory
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import AlarmType
from backstay.etcd.metrics_page import read_metric
from backstay.runtime.clock import Clock
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)

_QUOTA_PERCENT = 80
_FREE_DISK_PERCENT = 10


class MemberSpace(NamedTuple):
    """The storage usage of one member, in bytes. A quota or disk size of 0 means unknown."""

    endpoint: str
    database: int
    quota: int = 0
    disk: int = 0
    free_disk: int = 0


def urgency_of(members: Iterable[MemberSpace], *, has_no_space: bool) -> str:
    """Return the reason why compaction is urgent (etcd is running out of quota or disk space), or an empty string if it
    is not urgent.
    """
    if has_no_space:
        return "etcd has a NOSPACE alarm"
    for member in members:
        if member.quota > 0 and 100 * member.database >= _QUOTA_PERCENT * member.quota:
            return f"the member at {member.endpoint} has used {100 * member.database // member.quota}% of its quota"
        if 100 * member.free_disk < _FREE_DISK_PERCENT * member.disk:
            return f"the member at {member.endpoint} has less than {_FREE_DISK_PERCENT}% free disk space"
    return ""


def find_urgency(options: ConnectionOptions, clock: Clock, root: Path) -> str:
    """Query the reachable members and return the reason why a compaction cannot wait, or an empty string. Disk space is
    checked only for members on this host, whose root directory is `root`.
    """
    has_no_space = False
    spaces: list[MemberSpace] = []
    try:
        with Client(options, clock=clock) as client:
            has_no_space = bool(client.maintenance.alarms(AlarmType.NOSPACE))
            members = client.cluster.members(linearizable=False).members
        for health in locate_members(members, options, clock).values():
            if (status := health.status) is not None:
                # etcd includes the quota in its status response only since 3.6.
                quota = status.quota_bytes or read_metric(options, health.endpoint, "etcd_server_quota_backend_bytes")
                disk = _disk_of(health.endpoint, root)
                spaces.append(MemberSpace(str(health.endpoint), status.database_size_bytes, int(quota or 0), *disk))
    except errors.BackstayError as problem:
        _log.info("could not determine etcd's storage usage: %s", describe_failure(problem))
    return urgency_of(spaces, has_no_space=has_no_space)


def _disk_of(endpoint: Endpoint, root: Path) -> tuple[int, int]:
    """Return the total and free bytes of a member's disk, or zeros if they are unknown."""
    with suppress(OSError):
        if (directory := local_directory(endpoint, root)) is not None:
            disk = os.statvfs(directory)
            return disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize
    return 0, 0
