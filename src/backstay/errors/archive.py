"""Errors related to the change archive, which continuously records changes from a running etcd."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class MemberLags(BackstayError):
    kind = ErrorKind(
        code="member-lags",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="An etcd member is lagging behind the other members and did not send the latest changes in time. "
        "backstay will try the next endpoint, if there is one.",
        next_step="if this message recurs, run `backstay doctor` to find out why the member is lagging, or remove "
        "the member from --endpoints",
        retryable=True,
    )


class EventsWrong(BackstayError):
    kind = ErrorKind(
        code="events-wrong",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.CLUSTER,
        meaning="etcd, or a proxy in front of it, skipped a watch event or sent one twice. backstay discarded the "
        "invalid response and will request the changes again.",
        next_step="point --endpoints directly at the etcd members rather than at a proxy; upgrade etcd if it is "
        "older than 3.5.22, because older releases can drop or duplicate watch events",
        retryable=True,
    )


class ArchiveStopped(BackstayError):
    kind = ErrorKind(
        code="archive-stopped",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="backstay failed to archive some changes from etcd, so there may be a gap during which point-in-time "
        "recovery is not possible. backstay will automatically take a new backup and then resume archiving.",
        next_step="wait while backstay retries the backup; if this message recurs, run `backstay backup REPO` on "
        "this host to see the error",
        retryable=True,
    )
