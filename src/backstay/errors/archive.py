"""Errors of the archive, which follows a running etcd."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

MEMBER_LAGS = declare(
    "member-lags",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.CLUSTER,
    "A member of etcd is behind the other members, and did not send the newest changes in time. backstay tries the next endpoint, "
    "if there is one.",
    "if the message repeats, find out with `backstay doctor` why the member is behind, or list only the other "
    "members in --endpoints",
    retryable=True,
)
EVENTS_WRONG = declare(
    "events-wrong",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.CLUSTER,
    "etcd, or a proxy in front of etcd, left out a change or sent a change twice. backstay has discarded the faulty "
    "answer, and asks etcd again.",
    "list the members themselves in --endpoints, not a proxy; update etcd if it is older than 3.5.22, because older releases "
    "can lose or repeat events",
    retryable=True,
)
ARCHIVE_STOPPED = declare(
    "archive-stopped",
    ExitStatus.SOURCE_UNREACHABLE,
    Side.YOU,
    "backstay could not store some of etcd's changes, so its archive of changes may have a gap. You cannot restore etcd to a time "
    "within the gap. The archive needs a new backup to continue from, and backstay makes that backup automatically.",
    "wait, because backstay keeps trying to make this backup; if the message repeats, run "
    "`backstay backup REPO` on this host to see the error",
    retryable=True,
)
