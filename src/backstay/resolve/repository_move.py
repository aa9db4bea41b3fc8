"""Lets a copy take the place of a repository in backstay.toml, on the host that has made it and on the others."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.agent.journal import RunJournal
from backstay.backups.create.host_state import StateOfCopy
from backstay.blobs.location import parse_location
from backstay.config.model import Configuration
from backstay.config.parser import read
from backstay.config.template import with_location
from backstay.durable import LocalDisk, rewrite
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Repository, open_repository
from backstay.repository.trust.rewrap import RewrapPlan, plan_rewrap, rewrap, slot_names
from backstay.resolve.repositories import Access, opened_store, state_of
from backstay.resolve.repository_names import Named
from backstay.resolve.timer_credentials import TimerCredentials, access_to_new_location
from backstay.telemetry import Reporter
from backstay.text.encoding import decode_text

_BY_HAND = "copy without --switch, and change the location in the file yourself"


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """The repository `name` gets another `location`. `text` and `configuration` are the new content of `file`."""

    name: str
    location: str
    file: Path
    text: str
    configuration: Configuration


def plan_move(named: Named | None, target: str) -> Move:
    """Plan the change of backstay.toml. Raises `USAGE` now, before anything is copied."""
    if named is None:
        raise errors.USAGE.error("--switch needs the name of a repository in backstay.toml", next_step=_BY_HAND)
    file = named.file.resolve()
    if not os.access(file.parent, os.W_OK):
        raise errors.USAGE.error(f"this user cannot change `{file}`", next_step="run the command with sudo")
    where = parse_location(target)
    location = os.path.abspath(where.path) if where.scheme == "file" else target
    try:
        text = with_location(decode_text(file.read_bytes()), named.entry.name, location)
    except ValueError as problem:
        raise errors.USAGE.error(f"backstay cannot edit `{file}`", why=str(problem), next_step=_BY_HAND) from problem
    parsed = read(text.encode())
    if parsed.mistakes:
        mistake = parsed.mistakes[0]
        raise errors.USAGE.error(
            f"{named.entry.name} cannot move there", why=mistake.problem, next_step=mistake.suggestion
        )
    return Move(name=named.entry.name, location=location, file=file, text=text, configuration=parsed.require(str(file)))


def switch_to_copy(move: Move, access: Access, reporter: Reporter) -> tuple[str, ...]:
    """Change backstay.toml, and save the credentials of the copy, which `access` has. Returns those that could not be saved."""
    credentials = [
        TimerCredentials(
            move.file,
            move.configuration,
            cluster,
            access_to_new_location(access, move.configuration, cluster, move.name),
        )
        for cluster in move.configuration.clusters_of(move.name)
    ]
    for conflict in filter(None, (one.conflict() for one in credentials)):
        raise conflict
    # The file comes first: a repository's own credentials follow its name, and the old location would refuse them.
    rewrite(LocalDisk(), move.file, move.text.encode())
    for one in credentials:
        one.save(reporter)
    for cluster in move.configuration.clusters_of(move.name):  # the archive needs a backup of this host in the copy
        RunJournal(access.state_directory, cluster.name, LocalDisk()).request()
    return tuple(dict.fromkeys(name for one in credentials for name in one.unsaved))


def remove_former_slots(source: Repository, copy: Repository) -> int:
    """Delete the slots of former recipients that only `copy` still has. Returns how many of them had to stay.

    `backstay copy` deletes nothing, so a key that was replaced after an earlier copy would open the backups again.
    """
    in_source = set(slot_names(source))
    stale = tuple(name for name in plan_rewrap(copy, copy.trust.recipients).stale if name not in in_source)
    return len(rewrap(copy, RewrapPlan(0, (), stale)).kept)


def adopt_copy(location: str, access: Access) -> None:
    """Treat the repository at `location` as a copy of the one that this host has used so far, if it is one.

    This host may have made a backup at the former location after the copy. That must not look like a rollback.
    """
    with opened_store(location, access, read_only=True) as store:
        copy = open_repository(store, ())
        known = state_of(access, copy)
        if isinstance(known, StateOfCopy) or not known.has_signing_key():
            return
        known.require_same_trust(copy)
        state = StateOfCopy(known, store.location)
        state.pin(copy.description.root)
        state.see_copy(known, read_catalogue(copy).require_sound())
