"""Implements `backstay serve --from`. A snapshot or data directory is served directly; a backup in a repository is
first restored to a temporary file.

Messages go to stderr or the server log. The repository is closed before the server starts.
"""

import logging
import os
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.restore.pin import kept_from_deletion
from backstay.cli.output.reporter import LogFormat, ProgressMode, Reporting
from backstay.repository.archive.moments import open_chosen
from backstay.resolve.buckets import local_snapshot
from backstay.resolve.chosen_state import choose_state, report_state, report_unread
from backstay.resolve.folders import chosen_snapshot, needs_choice
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.sources import find_repository, has_several_backups
from backstay.runtime.clock import SystemClock
from backstay.server.settings import ServerSettings
from backstay.snapshot.opened import open_store
from backstay.telemetry import SilentProgress
from backstay.telemetry.log import fields
lazy from backstay.resolve.servers import open_backup, open_point_server
lazy from backstay.server.startup import OpenedServer
lazy from backstay.store.durable import StoreOptions

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ServedBackup:
    """The command-line options that select the backup to serve."""

    source: str
    at: str
    at_revision: int | None
    access: Access
    scratch: Path | None
    cluster: str = ""
    adopt_log: bool = False

    @property
    def arguments(self) -> tuple[str, ...]:
        """The backup options as command-line arguments for a systemd unit. They do not include secrets, which remain in
        files and environment variables.
        """
        options = [f"--from={self.source}"]
        options += [f"--at={self.at}"] if self.at else []
        options += [f"--at-revision={self.at_revision}"] if self.at_revision is not None else []
        options += [f"--cluster={self.cluster}"] if self.cluster else []
        options += [f"--identity={name}" for name in self.access.identity_files]
        options += [f"--scratch={self.scratch}"] if self.scratch is not None else []
        options += ["--adopt-log"] if self.adopt_log else []
        return tuple(options)

    def check(self) -> None:
        """Check that the snapshot or data directory can be opened. Repositories and directories of snapshots are not checked."""
        if not has_several_backups(self.source, self.access):
            unpacking = self.access.unpacking(scratch=self.scratch, adopt_log=self.adopt_log)
            with local_snapshot(self.source, self.access, SilentProgress(), self.scratch) as path:
                open_store(path, refuse_in_use=False, unpacking=unpacking).close()

    def open(self, settings: ServerSettings, keys: StoreOptions | None = None) -> OpenedServer:
        """Open a server for the backup. `keys` contains the encryption keys if the data is encrypted.

        Errors from `open_backup`, `open_point_server` and opening the repository are propagated.
        """
        beside_log = Reporting(log_format=LogFormat.JSON, progress=ProgressMode.NEVER)
        found = find_repository(self.source, self.access)
        if found is None:
            source, unpacking = self.source, self.access.unpacking(scratch=self.scratch, adopt_log=self.adopt_log)
            if needs_choice(source):
                source = chosen_snapshot(source, unpacking, beside_log, at=self.at, cluster=self.cluster)
            elif self.at or self.cluster:
                raise errors.Usage(
                    f"--at and --cluster require a repository, but `{self.source}` is not a repository",
                    where=self.source,
                    next_step="remove --at and --cluster; to serve an earlier revision from a file, add --at-revision N",
                )
            with local_snapshot(source, self.access, SilentProgress(), self.scratch) as path:
                return open_backup(settings, path, self.at_revision, unpacking=unpacking, keys=keys)
        location, at, access = found
        if at and self.at:
            raise errors.Usage(
                f"two backups were specified: `{at}` (after the @ sign) and `{self.at}` (with --at)",
                where="--at",
                next_step="specify only one of them",
            )
        scratch = access.scratch(self.scratch)
        with opened_repository(location, access, Reporting(quiet=True)) as repository:
            choice = choose_state(repository, at or self.at, self.cluster, access, beside_log, accepts_older=False)
            if not (at or self.at or self.at_revision):
                report_state(choice, access, beside_log, SystemClock().now())
            report_unread(choice, beside_log)
            chosen = choice.state
            revision = self.at_revision if self.at_revision is not None else chosen.revision
            _log.info(
                "restoring a backup to a temporary file", extra=fields(point=chosen.point.id, scratch=str(scratch))
            )
            if not repository.is_sealed:
                _log.warning(
                    "the repository is not encrypted: anyone who can read the storage can read the backups, which may contain "
                    "Secrets in plain text",
                    extra=fields(repository=repository.store.location),
                )
            clock, silent = SystemClock(), SilentProgress()
            with kept_from_deletion(
                repository, chosen.point, clock=clock, entropy=os.urandom, progress=silent,
                since=choice.last_sequence,
            ) as progress:  # fmt: skip
                return open_point_server(
                    settings, open_chosen(repository, chosen), revision, scratch=scratch, progress=progress, keys=keys
                )
