"""Records a manual defragmentation and resolves this host's alert for a failed scheduled defragmentation."""

from collections.abc import Iterator, Mapping, Sized
from contextlib import contextmanager
from datetime import timedelta

from backstay import errors
from backstay.durable import LocalDisk
from backstay.etcd.connection_options import ConnectionOptions
from backstay.jobs.backup.audit_record import clusters_of_etcd, record_action
from backstay.repository.record.entries import OK, Entry, Kind
from backstay.resolve.repositories import Access
from backstay.runtime.clock import Clock
from backstay.telemetry import Reporter
lazy from backstay.backups.agent.alerts import DEFRAGMENTATION, Alarm, alert_file
lazy from backstay.backups.agent.problems import ProblemSet
lazy from backstay.config.parser import load


@contextmanager
def recorded_defragmentation(
    options: ConnectionOptions, done: Sized, environment: Mapping[str, str], reporter: Reporter, clock: Clock
) -> Iterator[None]:
    """Record the defragmentation performed in the `with` block in the audit log.

    The block adds each completed member to `done`. An attempt that fails without changing anything is not recorded.
    """
    access = Access.from_arguments((), environment)
    clusters = clusters_of_etcd(options, access)
    begun = clock.now()

    def record(result: str) -> None:
        took = round((clock.now() - begun) / timedelta(milliseconds=1))
        entry = Entry(kind=Kind.DEFRAGMENTATION, time=begun, result=result, count=len(done), milliseconds=took)
        record_action(entry, clusters, access, reporter)

    try:
        yield
    except errors.BackstayError as problem:
        if done or isinstance(problem, errors.DefragmentUnfinished):
            record(problem.kind.code)
        raise
    record(OK)
    for cluster in clusters:
        state = access.of(load(access.configuration_file())).state_directory
        alarm = Alarm(
            None, alert_file(state, cluster.name, DEFRAGMENTATION), cluster.name, LocalDisk(), DEFRAGMENTATION
        )
        if alarm.last.present.problems:
            alarm.note(ProblemSet(), clock.now())  # The next scheduled run sends the notification.
