"""Errors of the archive, which follows a running etcd."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class MemberLags(BackstayError):
    kind = ErrorKind(
        code="member-lags",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="A member of etcd is behind the other members, and did not send the newest changes in time. backstay tries "
        "the next endpoint, if there is one.",
        next_step="if the message repeats, find out with `backstay doctor` why the member is behind, or list only the other "
        "members in --endpoints",
        retryable=True,
    )


class EventsWrong(BackstayError):
    kind = ErrorKind(
        code="events-wrong",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="etcd, or a proxy in front of etcd, left out a change or sent a change twice. backstay has discarded the "
        "faulty answer, and asks etcd again.",
        next_step="list the members themselves in --endpoints, not a proxy; update etcd if it is older than 3.5.22, because "
        "older releases can lose or repeat events",
        retryable=True,
    )


class ArchiveStopped(BackstayError):
    kind = ErrorKind(
        code="archive-stopped",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="backstay could not store some of etcd's changes, so its archive of changes may have a gap. You cannot "
        "restore etcd to a time within the gap. The archive needs a new backup to continue from, and backstay makes "
        "that backup automatically.",
        next_step="wait, because backstay keeps trying to make this backup; if the message repeats, run `backstay backup REPO` "
        "on this host to see the error",
        retryable=True,
    )
