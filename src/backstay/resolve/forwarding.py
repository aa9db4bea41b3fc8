"""Warn that a repository has been moved, if `copy --switch` has left a file in it with the new location.

Repositories are often opened without a reporter or in a worker thread. The warnings therefore go to a process-wide
callback, which the CLI sets with `report_to`. The library and the console read `Repository.forwarding` instead.
"""

from collections.abc import Callable

lazy from backstay.repository.notes.forwarding import read_forwarding
lazy from backstay.repository.repository import Repository
lazy from backstay.text.escapes import escaped

_reporters: list[Callable[[str], None]] = []
_reported: set[str] = set()


def report_to(reporter: Callable[[str], None]) -> None:
    """Set the process-wide callback for warnings about moved repositories."""
    _reporters[:] = [reporter]
    _reported.clear()


def report_forwarding(repository: Repository) -> None:
    """Set `repository.forwarding` and warn once if the repository has been moved. Storage errors are propagated."""
    repository.forwarding = _warning(repository)
    if not repository.forwarding or repository.forwarding in _reported:
        return
    _reported.add(repository.forwarding)
    for report in _reporters:
        report(repository.forwarding)


def _warning(repository: Repository) -> str:
    note = read_forwarding(repository)
    location = repository.store.location
    # The note may point to this location if another tool copied it here.
    if note is None or note.location == location:
        return ""
    if note.time is None:
        return (
            f"the repository appears to have been moved, so `{location}` may be missing the latest backups. The new "
            "location is not shown because the record of the move is corrupt or was not signed by a trusted host"
        )
    return escaped(
        f"`{location}` may not contain the latest backups, because {note.host} moved the repository to "
        f"`{note.location}` on {note.time:%Y-%m-%d %H:%M} UTC. Check that the new location belongs to you before you "
        "switch to it"
    )
