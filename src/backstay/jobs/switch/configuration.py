"""Plans and commits the change of a repository's location in backstay.toml. `steps.py` copies the backups first."""

import os
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from backstay import errors
from backstay.backups.create.host_state import StateOfCopy
from backstay.blobs.location import parse_location
from backstay.config.model import Configuration
from backstay.config.parser import load, read
from backstay.config.template import with_location
from backstay.durable import LocalDisk, rewrite
from backstay.jobs.deploy.timer_credentials import TimerCredentials, access_to_new_location
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import open_repository
from backstay.resolve.change_lock import locked_directory
from backstay.resolve.repositories import Access, opened_store, state_of
from backstay.resolve.repository_names import Named

_BY_HAND = "copy without --switch, then update the location in the file manually"


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """A move of the repository `source` to `location`. `text` and `configuration` are the updated contents of `file`."""

    source: Named
    location: str
    file: Path
    text: str
    configuration: Configuration

    @property
    def name(self) -> str:
        return self.source.entry.name

    @property
    def clusters(self) -> list[str]:
        """The names of the clusters that use the repository."""
        return [cluster.name for cluster in self.configuration.clusters_of(self.name)]

    @property
    def is_done(self) -> bool:
        """Whether backstay.toml already specified the new location when the command started."""
        return _is_same_location(self.source.entry.location, self.location)


def plan_move(named: Named | None, target: str) -> Move:
    """Plan the change to backstay.toml. Invalid moves raise `Usage` here, before anything is copied."""
    if named is None:
        raise errors.Usage("--switch requires the name of a repository in backstay.toml", next_step=_BY_HAND)
    file = named.file.resolve()
    if not os.access(file.parent, os.W_OK):
        raise errors.Usage(f"you do not have permission to modify `{file}`", next_step="run the command with sudo")
    where = parse_location(target)
    location = os.path.abspath(where.path) if where.scheme == "file" else target
    try:
        text = with_location(file.read_bytes().decode("utf-8-sig"), named.entry.name, location)
    except ValueError as problem:
        raise errors.Usage(f"backstay cannot edit `{file}`", why=str(problem), next_step=_BY_HAND) from problem
    parsed = read(text.encode())
    if parsed.mistakes:
        mistake = parsed.mistakes[0]
        raise errors.Usage(
            f"{named.entry.name} cannot be moved to that location", why=mistake.problem, next_step=mistake.suggestion
        )
    move = Move(source=named, location=location, file=file, text=text, configuration=parsed.require(str(file)))
    if other := _repository_at(move.configuration, move):
        raise errors.Usage(
            f"{move.name} cannot be moved to `{location}` because {other} already uses that location",
            where=str(file),
            next_step="choose an empty location",
        )
    for entry in named.configuration.repositories.values():
        if not move.is_done and _is_inside(location, entry.location):
            raise errors.Usage(
                f"{move.name} cannot be moved to `{location}` because that path is inside the location of {entry.name}",
                where=str(file),
                why=f"deleting or losing `{entry.location}` would also destroy the moved backups",
                next_step=f"choose an empty location outside `{entry.location}`",
            )
    return move


def revalidate(move: Move) -> Move:
    """Re-plan `move` against the current backstay.toml. Raises `Usage` if a conflicting edit was made during the copy."""
    current = load(move.file)
    entry = current.repositories.get(move.name)
    if entry is None:
        conflict = f"{move.name} was removed"
    elif entry.location != move.source.entry.location:
        conflict = f"{move.name} was moved to `{entry.location}`"
    elif current.state_dir != move.configuration.state_dir:
        conflict = "`state_dir` was changed"
    elif not {cluster.name for cluster in current.clusters_of(move.name)} <= set(move.clusters):
        conflict = f"another cluster has started using {move.name}"
    else:
        return plan_move(Named(entry, current, move.source.file), move.location)
    raise errors.Usage(
        f"{move.name} was not switched because backstay.toml changed during the copy",
        where=str(move.file),
        why=conflict,
        next_step="check the file, and run the command again if you still want to move the repository",
    )


def timer_credentials(move: Move, access: Access) -> list[TimerCredentials]:
    """Return the credentials to save so that scheduled backups can reach the new location. Raises `StorageDenied` if
    saving them would make a repository inaccessible.
    """
    credentials = [
        TimerCredentials(
            move.file,
            move.configuration,
            cluster,
            access_to_new_location(access, move.configuration, cluster, move.name),
            sets_up=False,
        )
        for cluster in move.configuration.clusters_of(move.name)
    ]
    for conflict in filter(None, (one.conflict() for one in credentials)):
        raise conflict
    return credentials


def write_location(move: Move) -> None:
    """Update the repository's location in the current backstay.toml. Errors from `revalidate` and from writing the file
    are propagated.
    """
    # Another command may be switching a different cluster's repository and editing the same file. The run locks do not
    # exclude that command, so lock the directory too.
    with locked_directory(move.file.parent):
        rewrite(LocalDisk(), move.file, revalidate(move).text.encode())


def _repository_at(configuration: Configuration, move: Move) -> str:
    """Return the name of another repository that receives backups at the new location, or an empty string."""
    entries = (entry for cluster in configuration.clusters.values() for entry in cluster.repositories)
    others = (entry for entry in entries if entry.name != move.name)
    return next((entry.name for entry in others if _is_same_location(entry.location, move.location)), "")


def _is_same_location(first: str, second: str) -> bool:
    one, other = map(parse_location, (first, second))
    if one.scheme == other.scheme == "file":
        return os.path.realpath(one.path) == os.path.realpath(other.path)
    return one == other


def _is_inside(inner: str, outer: str) -> bool:
    """Check whether `inner` is a subdirectory of `outer`, or a longer prefix in the same bucket."""
    one, other = map(parse_location, (inner, outer))
    if one.scheme == other.scheme == "file":
        return Path(os.path.realpath(other.path)) in Path(os.path.realpath(one.path)).parents
    return replace(one, path=other.path) == other and PurePosixPath(other.path) in PurePosixPath(one.path).parents


def adopt_copy(location: str, access: Access) -> None:
    """If the repository at `location` is a copy of the one that this host has used so far, register it as a replica.

    The copy does not contain any backup that this host took at the old location after the copy was made. Without the
    registration, it would look as if the repository had been rolled back.
    """
    with opened_store(location, access, read_only=True) as store:
        copy = open_repository(store, ())
        known = state_of(access, copy)
        if isinstance(known, StateOfCopy) or not known.has_signing_key():
            return
        known.require_same_trust(copy)
        state = StateOfCopy(known, store.location)
        state.pin(copy.description.root)
        state.see_copy(known, read_catalogue(copy))
