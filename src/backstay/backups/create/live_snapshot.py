"""Reads a running cluster for `backup` and `run`: saves a proven snapshot, and describes the member that was read."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import field
from pathlib import Path

from backstay.backups.create.changed_records import Computing
from backstay.durable import Disk, scratch_directory
from backstay.errors.findings import Finding
from backstay.etcd.connection_options import ConnectionOptions
from backstay.repository.points.companions import CompanionSet
from backstay.runtime.clock import Clock
from backstay.runtime.quick_dataclass import dataclass
from backstay.snapshot.save import SaveReport, saved_without_name
from backstay.snapshot.save.member_choice import ChosenMember, running_source
from backstay.telemetry import Progress
from backstay.text.values import hex_id


@dataclass(frozen=True, slots=True)
class ReadCluster:
    """A snapshot at `path`. `scratch` is a directory for temporary files, which is deleted with the snapshot.

    `companions` are files of the host that are stored with the snapshot. `findings` report files that could not be read.
    """

    path: Path
    saved: SaveReport
    described: Mapping[str, str]
    scratch: Path
    computing: Computing = field(default_factory=Computing)
    """Computes the facts that every repository needs, once."""
    companions: CompanionSet | None = None
    findings: tuple[Finding, ...] = ()


@dataclass(frozen=True, slots=True)
class CompanionOptions:
    """Files of the host below `root` that are stored with each point: see `backup.companions`."""

    root: Path
    wanted: tuple[str, ...]
    recipients: tuple[str, ...]

    def collected(self) -> tuple[CompanionSet | None, tuple[Finding, ...]]:
        """Read the files. A missing one is only a finding: a backup without it is better than none."""
        if not self.wanted:
            return None, ()
        from backstay.backups.companions.collect import collect_available

        return collect_available(self.root, self.wanted, self.recipients)


@contextmanager
def saved_cluster(
    options: ConnectionOptions,
    directory: Path,
    *,
    disk: Disk,
    clock: Clock,
    progress: Progress,
    computing: Computing | None,
    chosen: Callable[[ChosenMember], None] = lambda _: None,
) -> Iterator[tuple[SaveReport, Mapping[str, str]]]:
    """Save a snapshot as a nameless file in `directory`, and describe its source. The connection is closed before the block begins.

    `chosen` is called with the member that is read. `computing` gets the snapshot; only a dry run passes None. Raises the errors
    of choosing a member and of saving.
    """
    with ExitStack() as stack:
        with running_source(options, clock=clock, with_others=True) as member:
            chosen(member)
            saved = stack.enter_context(
                saved_without_name(
                    directory, member.source, disk=disk, clock=clock, progress=progress,
                    beside=None if computing is None else computing.begin,
                )
            )  # fmt: skip
            if computing is not None:
                computing.learn(saved.classification)
            cluster_id = member.status.header.cluster_id
        yield (
            saved,
            {
                "kind": "etcd",
                "endpoint": saved.endpoint,
                "member": hex_id(saved.member_id),
                "cluster": hex_id(cluster_id),
                "version": saved.etcd_version,
            },
        )


@contextmanager
def read_cluster(
    options: ConnectionOptions,
    parent: Path,
    *,
    disk: Disk,
    clock: Clock,
    progress: Progress,
    companions: CompanionOptions | None = None,
) -> Iterator[ReadCluster]:
    """Save a snapshot for several copies. Raises as `saved_cluster` does.

    The snapshot is on the disk of `parent`, unencrypted. The file has no name, so it disappears with this process.
    """
    with (
        scratch_directory(parent) as directory,
        Computing() as computing,
        saved_cluster(
            options, directory, disk=disk, clock=clock, progress=progress, computing=computing
        ) as (saved, described),
    ):  # fmt: skip
        found, findings = companions.collected() if companions is not None else (None, ())
        yield ReadCluster(saved.path, saved, described, directory, computing, found, findings)
