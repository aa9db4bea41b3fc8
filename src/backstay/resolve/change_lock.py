"""Prevent `copy --switch` from losing a change that another command makes at the same time, such as a retention hold or
a key rotation.

Most commands that modify a repository take a shared lock on this host's state directory for it. `copy --switch` takes
an exclusive lock while it copies the last changes and edits backstay.toml. Scheduled runs use a separate lock.

These locks do not affect other hosts. However, `copy --switch` leaves a file with the new location in the old
repository, and commands on other hosts check for that file after making a change.
"""

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.resolve.forwarding import report_forwarding
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.repository_names import Named
from backstay.telemetry import Reporter
lazy from backstay.blobs.wrappers.retry import RetryPolicy
lazy from backstay.config.parser import load
lazy from backstay.repository.repository import Repository


@contextmanager
def opened_for_change(
    location: str, access: Access, reporter: Reporter, retry_policy: RetryPolicy | None = None
) -> Iterator[tuple[Repository, Access]]:
    """Open a repository for modification and yield it with its `Access`.

    If the repository's location in backstay.toml has changed since the command read the file, the new location is
    opened instead.
    """
    while True:
        with (
            opened_repository(location, access, reporter, retry_policy, reports_forwarding=False) as repository,
            _change_lock(repository, access, fcntl.LOCK_SH, lambda: reporter.note("waiting for `copy --switch`")),
        ):
            moved = _moved(access.named, location)
            if moved is None:
                report_forwarding(repository)
                yield repository, access
                with suppress(errors.BackstayError):  # The change itself has already succeeded.
                    report_forwarding(repository)
                return
        location = moved.entry.location
        access = replace(access.of(moved.configuration), named=moved)


def blocking_changes(repository: Repository, access: Access, reporter: Reporter) -> AbstractContextManager[None]:
    """Wait for commands on this host to finish modifying `repository`, and block new modifications while the context is active."""
    waiting = "waiting for another command on this host to finish modifying the repository"
    return _change_lock(repository, access, fcntl.LOCK_EX, lambda: reporter.note(waiting))


def _change_lock(
    repository: Repository, access: Access, mode: int, on_wait: Callable[[], None]
) -> AbstractContextManager[None]:
    return locked_directory(state_of(access, repository).original.directory, mode, on_wait)


@contextmanager
def locked_directory(
    directory: Path, mode: int = fcntl.LOCK_EX, on_wait: Callable[[], None] = lambda: None
) -> Iterator[None]:
    """Hold a lock on `directory`. Continue without the lock if the directory is missing or its file system does not
    support locks.
    """
    with ExitStack() as stack:
        with suppress(OSError):
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, descriptor)
            try:
                fcntl.flock(descriptor, mode | fcntl.LOCK_NB)
            except BlockingIOError:
                on_wait()
                fcntl.flock(descriptor, mode)
        yield


def _moved(named: Named | None, location: str) -> Named | None:
    """Return the repository's current entry in backstay.toml if its location has changed from `location`, otherwise None."""
    if named is None or named.entry.location != location:
        return None
    try:
        configuration = load(named.file)
    except errors.BackstayError:  # `copy --switch` cannot commit while backstay.toml is invalid.
        return None
    entry = configuration.repositories.get(named.entry.name)
    if entry is None or entry.location == location:
        return None
    return Named(entry, configuration, named.file)
