"""Shows the progress of a recovery that another process on this host is running, for example after the operator's
terminal was disconnected.
"""

import math

from backstay.durable import Disk
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.recover import journal as journals
from backstay.recover.journal import RecoveryJournal
from backstay.recover.states import State
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.telemetry import Reporter


def running_recovery(host: Host, disk: Disk, clock: Clock) -> RecoveryJournal | None:
    """Return the journal of the recovery that is currently running, or None if there is none."""
    directory = host.path(journals.DIRECTORY)
    journal = journals.newest(directory, disk, clock) if is_locked(directory / "lock") else None
    return journal if journal is not None and journal.state is State.RUNNING else None


def describe_progress(journal: RecoveryJournal) -> str:
    """Describe the first incomplete step of the recovery."""
    steps = journal.plan.steps
    for number, step in enumerate(steps, start=1):
        if journal.result(step.name) is None:
            return f"step {number} of {len(steps)}: {step.title}"
    return "all steps are complete"


def watch_recovery(host: Host, disk: Disk, clock: Clock, reporter: Reporter) -> RecoveryJournal | None:
    """Report the progress of a running recovery until it stops. Returns its journal, or None if no recovery was running."""
    watched = None
    for _ in poll(clock, timeout=math.inf, interval=0.5):
        journal = running_recovery(host, disk, clock)
        if journal is None:
            break
        if watched is None:
            reporter.note(f"recovery {journal.plan.id} is already running; this command only shows its progress")
        if watched is None or describe_progress(watched) != describe_progress(journal):
            reporter.note(describe_progress(journal))
        watched = journal
    return RecoveryJournal.open(watched.path, disk, clock) if watched is not None else None
