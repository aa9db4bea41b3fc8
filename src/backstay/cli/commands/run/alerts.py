"""Sends a message about the end of a run, or about an archive, to the address `alert` in backstay.toml.

If sending fails, the run only warns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from backstay import errors
from backstay.agent.alert_delivery import Message, send
from backstay.agent.alert_receivers import VARIABLE, Receiver, meant_receiver, read_receiver
from backstay.agent.alerts import ARCHIVE, Alarm, Trouble, trouble_of, trouble_with
from backstay.agent.maintainer import MaintenanceReport
from backstay.agent.scheduler import AgentReport
from backstay.cli.output.reporter import Reporting
from backstay.config.model import Configuration
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.resolve.repositories import Access
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import unexpected


def chosen_receiver(configuration: Configuration, environment: Mapping[str, str]) -> Receiver | None:
    """The receiver from the environment variable, else from backstay.toml; None if both are empty. Raises `USAGE`."""
    said = environment.get(VARIABLE) or configuration.alert
    try:
        return read_receiver(said) if said else None
    except ValueError as problem:
        raise errors.USAGE.error(
            "the address for alerts is invalid", where=VARIABLE, why=str(problem), next_step=meant_receiver(said)
        ) from problem


def send_test(receiver: Receiver, cluster: str, environment: Mapping[str, str], reporting: Reporting) -> bool:
    """Send a test message. Returns whether it was sent."""
    text = f"This is a test. From now on you are told when backups of {cluster} fail, and when they work again.\n"
    try:
        send(receiver, Message(cluster, "test", f"A test of the alerts about {cluster}", text), environment)
    except errors.BackstayError as problem:
        reporting.warn(str(problem), code=problem.kind.code)
        return False
    reporting.note(f"a test alert was sent to {receiver}")
    return True


def archive_alarm(
    configuration: Configuration, cluster: str, access: Access, reporting: Reporting
) -> Callable[[Trouble], None]:
    """The function that sends the due alert about the archives of `cluster`. Raises `USAGE`."""
    receiver = chosen_receiver(configuration, access.environment)
    file = access.state_directory / "clusters" / cluster / "alert-archive"

    def tell(trouble: Trouble) -> None:
        if receiver is None:
            return
        try:
            Alarm(receiver, file, cluster, LocalDisk(), ARCHIVE).tell(trouble, SystemClock().now(), access.environment)
        except errors.BackstayError as problem:
            reporting.warn(str(problem), code=problem.kind.code)

    return tell


class Alerts:
    """Sends the alerts of one run."""

    def __init__(
        self, configuration: Configuration, cluster: str, access: Access, reporting: Reporting, *, is_silent: bool
    ) -> None:
        receiver = None if is_silent else chosen_receiver(configuration, access.environment)
        # The agent and the maintainer of this host have separate files, because the agent may fail while the maintainer works.
        file = access.state_directory / "clusters" / cluster / f"alert-{'maintainer' if access.is_given else 'agent'}"
        self._alarm = Alarm(receiver, file, cluster, LocalDisk()) if receiver is not None else None
        self._environment, self._reporting = access.environment, reporting

    def tell(self, report: AgentReport | MaintenanceReport) -> ExitStatus:
        """Tell the receiver how a run has ended. Returns `WARNINGS` if the message could not be sent."""
        return self._tell(trouble_of(report))

    @contextmanager
    def guarding(self) -> Iterator[None]:
        """Send an alert if an error ends the `with` block, unless the error is that another run is active."""
        try:
            yield
        except Exception as defect:  # any error, because perhaps nobody reads the log of this run
            problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            if problem.kind is not errors.RUN_AT_WORK:
                self._tell(trouble_with(problem))
            raise

    def _tell(self, trouble: Trouble | None) -> ExitStatus:
        if self._alarm is None:
            return ExitStatus.OK
        try:
            self._alarm.tell(trouble, SystemClock().now(), self._environment)
        except errors.BackstayError as problem:
            self._reporting.warn(str(problem), code=problem.kind.code)
            return ExitStatus.WARNINGS
        return ExitStatus.OK
