"""The options that the CLI passes to a run, and the result that the run returns."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from backstay.backups.agent.scheduler import AgentReport
from backstay.errors import ExitStatus
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.repositories import Access
lazy from backstay.backups.agent.maintainer import MaintenanceReport
lazy from backstay.backups.restore.restore import RestoredPoint

# A dataclass resolves lazy imports in its annotations, but not imports hidden behind a type alias.
type _Restored = RestoredPoint | None


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """The options of `backstay run`."""

    cluster: str
    connection: ConnectionSettings
    access: Access
    signing_keys: tuple[Path, ...] = ()
    scratch: Path | None
    metrics_file: Path | None = None
    push_to: str = ""
    etcd: Path | None = None
    scale: float = 1.0
    is_test: bool = False
    is_requested: bool
    is_dry_run: bool
    ask_password: Callable[[ConnectionSettings], ConnectionSettings]
    keep_log: Callable[[Path, str], None]
    """A callback that opens a log file in the state directory, which is known only after backstay.toml has been read."""
    is_backup: bool = False
    """Whether the command is `backstay backup`, which waits for any active run to finish and normally leaves the
    verification of its backup to a later run.
    """
    is_service: bool = False
    """Whether the command keeps running and starts the next run itself."""

    @property
    def is_manual(self) -> bool:
        """Whether the user requested this run with `--now`, `--test` or `backstay backup`."""
        return self.is_test or self.is_requested


@dataclass(frozen=True, slots=True, kw_only=True)
class RunResult:
    """The outcome of a run. `restored` is the result of the test restore performed by `run --test`."""

    report: AgentReport | MaintenanceReport
    role: str
    restored: _Restored
    status: ExitStatus

    @property
    def has_worked(self) -> bool:
        """Whether any work was due in this run. This is always true for a maintenance run."""
        return not isinstance(self.report, AgentReport) or bool(self.report.due or self.report.extra)
