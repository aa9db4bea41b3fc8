"""Advise the user when a configured location that used to contain a repository is empty.

The first suggestion is to check whether a network share is unmounted. Running `init` by mistake is harmless, because it
refuses to run if the configured mount point is not mounted or repository files exist.

`copy` refuses to recreate the repository from another of the cluster's repositories, because both would then have the
same ID. Other hosts would mistake them for a single repository that keeps being rolled back.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.backups.create.host_state import WriterState, writer_states
from backstay.config.model import Configuration
from backstay.errors.suggest import OWN, advice, suggest
from backstay.repository.repository import Repository, open_repository


def lost_repository(state: Path, configuration: Configuration, name: str, location: str) -> Repository | None:
    """Open the repository that this host last wrote to at `location`, using the host's cached copy of its description
    and trust documents.

    `location` has the format of `BlobStore.location`. Return None if this host has never stored a backup there, or if
    the cached copy cannot be read.
    """
    with suppress(OSError, errors.BackstayError):
        writers = _writers_at(state, [cluster.name for cluster in configuration.clusters_of(name)], location)
        _, newest = max(writers, key=lambda found: found[0], default=(None, None))
        if newest is not None and (documents := newest.root_documents()) is not None:
            return open_repository(documents, (), roots=newest.roots())
    return None


def explain_lost_repository(problem: errors.BackstayError, name: str, lost: Repository) -> None:
    """Add the command that recreates the repository `name` to the error's next step."""
    command = suggest(OWN, "backstay init {} --root-key KIT", name)
    if not lost.is_sealed:
        command = suggest(OWN, "backstay init {} --root-key KIT --plaintext", name)
    problem.next_step = advice(
        "{}. If the repository has been destroyed, create an empty one with the same keys: `{}`, where KIT is the recovery kit",
        problem.next_step,
        command,
    )
    if sum(writer.revoked is None for writer in lost.trust.writers) > 1:
        admit = suggest(OWN, "backstay admit {} --root-key KIT", name)
        problem.next_step = advice("{}. Then run `{}` on each of the other hosts", problem.next_step, admit)


def refuse_shared_id(configuration: Configuration, source: str, target: str) -> None:
    """Raise `Usage` if a cluster backs up to both repositories, because copying one to the other would give them the same ID."""
    shared = [
        cluster.name for cluster in configuration.clusters_of(target) if cluster in configuration.clusters_of(source)
    ]
    if shared:
        raise errors.Usage(
            f"nothing was copied because {shared[0]} already uses both {source} and {target} as backup destinations",
            why="the copy would have the same repository ID as the original, so other hosts would treat the two as "
            "one repository and falsely report a rollback",
            next_step=advice(
                "if {} has been destroyed, recreate it with `{}`, where KIT is the recovery kit. If you want a copy "
                "of {}, copy it to a location that the cluster does not back up to",
                target,
                suggest(OWN, "backstay init {} --root-key KIT", target),
                source,
            ),
        )


def _writers_at(state: Path, clusters: list[str], location: str) -> Iterator[tuple[datetime, WriterState]]:
    """Yield the time of each backup that this host has recorded for `location`, with the host's saved state for that
    repository.
    """
    for original in writer_states(state):
        writer = original.at(location)
        backups = (backup for cluster in clusters for backup in writer.last_backups(cluster).read())
        yield from ((backup.time, writer) for backup in backups if backup.location == location)
