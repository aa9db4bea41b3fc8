"""Backup sources: a verified snapshot of a running cluster, or a snapshot file or data directory specified by the user."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.create.changed_records import Computing
from backstay.durable import LocalDisk, scratch_directory
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.findings.snapshots import MEMBER_OUTVOTED
from backstay.formats.assessment import Answer
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.snapshot.save import SaveReport, saved_without_name
from backstay.snapshot.save.majority import from_majority
from backstay.telemetry import Progress
from backstay.text.values import hex_id
lazy from backstay.etcd.change_stream import newest_revision
lazy from backstay.etcd.client import Client
lazy from backstay.snapshot.save.member_choice import ChosenMember, running_source
lazy from backstay.telemetry.details import log_detail


@dataclass(frozen=True, slots=True)
class ReadCluster:
    """A snapshot of a running cluster, stored at `path`. `scratch` is a temporary directory that is deleted with the snapshot."""

    path: Path
    saved: SaveReport
    described: Mapping[str, str]
    scratch: Path
    computing: Computing = field(default_factory=Computing)
    """A cache of the results that are computed once and shared by all repositories."""
    newest_revision: Callable[[], int | None] = lambda: None
    """A callback that returns the cluster's current revision, or None if the cluster is unreachable."""

    @property
    def current(self) -> Answer:
        """Whether the snapshot includes the latest writes."""
        return Answer.YES if self.saved.is_current else Answer.NO

    @property
    def differences(self) -> tuple[Finding, ...]:
        """A warning for each member whose data is inconsistent with the majority."""
        return tuple(finding for finding in self.saved.findings if finding.code == MEMBER_OUTVOTED.code)

    def open(self) -> AbstractContextManager[OpenedStore]:
        """Open the snapshot. Each destination opens it separately, in its own thread."""
        return open_file(self.path)


@dataclass(frozen=True, slots=True)
class NamedStore:
    """An open snapshot file or data directory that has not been inspected yet. See `ReadCluster` for the other fields."""

    store: OpenedStore
    scratch: Path
    computing: Computing
    current: Answer = Answer.UNKNOWN
    differences: tuple[Finding, ...] = ()

    @property
    def described(self) -> Mapping[str, str]:
        """A description of the source, which is stored with the backup."""
        return {"kind": "directory" if file_status.is_dir(self.store.path) else "file", "name": self.store.path.name}

    def open(self) -> AbstractContextManager[OpenedStore]:
        """Return a context manager for the database, which is already open."""
        return nullcontext(self.store)


type BackupSource = ReadCluster | NamedStore


@contextmanager
def read_cluster(
    options: ConnectionOptions,
    parent: Path,
    *,
    state: Path | None,
    clock: Clock,
    progress: Progress,
    is_named: bool = False,
) -> Iterator[ReadCluster]:
    """Take a snapshot of the cluster and close the connection. Connection and snapshot errors are propagated.

    The snapshot is stored unencrypted in an anonymous file, so it disappears when the process exits. The file is kept
    in memory or on the file system of `parent`.

    `is_named` means that the user specified the endpoints explicitly (see `running_source`). `state` is this host's
    state directory, or None to leave the state unchanged.
    """

    def save(directory: Path, stack: ExitStack, sender: Endpoint | None) -> tuple[ChosenMember, SaveReport, Computing]:
        with ExitStack() as attempt, running_source(options, clock=clock, is_named=is_named, sender=sender) as member:
            log_detail(member.why)
            computing = attempt.enter_context(Computing())
            saved = attempt.enter_context(
                saved_without_name(
                    directory,
                    member.source,
                    disk=LocalDisk(),
                    clock=clock,
                    progress=progress,
                    state=state,
                    beside=computing.begin,
                )
            )
            stack.enter_context(attempt.pop_all())
        return member, saved, computing

    with scratch_directory(parent) as directory, ExitStack() as stack:
        member, saved, computing = from_majority(partial(save, directory, stack), options, is_named=is_named)
        computing.learn(saved.classification)
        described = {
            "kind": "etcd",
            "endpoint": saved.endpoint,
            "member": hex_id(saved.member_id),
            "cluster": hex_id(member.status.header.cluster_id),
            "version": saved.etcd_version,
        }
        yield ReadCluster(saved.path, saved, described, directory, computing, partial(_newest_revision, options))


def _newest_revision(options: ConnectionOptions) -> int | None:
    try:
        with Client(options) as client:
            return newest_revision(client.kv)
    except errors.BackstayError:
        return None
