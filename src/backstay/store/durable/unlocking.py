"""Checks the keys of an encrypted store before anything in its directory changes."""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.formats.sealing_note import name_of
from backstay.store.sealing import Sealing
from backstay.store.state import StoreState
from backstay.suggest import options
from backstay.text.plural import plural


def check_keys(directory: Path, state: StoreState, sealing: Sealing | None, given_up: tuple[str, ...]) -> None:
    """Raise `STORE_KEY_MISSING` if `sealing` lacks a key that the store needs. The keys in `given_up` may be missing."""
    note = state.sealing_note
    if note is None:
        return
    missing = note.probes if sealing is None else sealing.unopened(note)
    names = [name for name in dict.fromkeys(map(name_of, missing)) if sealing is None or name not in given_up]
    if not names:
        if sealing is not None:
            sealing.give_up(missing)
        return
    step = "add --encryption-config with the key file of this store"
    if sealing is not None:
        words = options("--without-key", names)
        step = (
            f"put the key back into the file; or, if the key is lost for good, add{words} to start without these values"
        )
    raise errors.STORE_KEY_MISSING.error(
        f"values in `{directory}` are encrypted with the {plural(len(names), 'key')} {' and '.join(names)}",
        where=str(directory),
        why="no --encryption-config is given"
        if sealing is None
        else "the keys in the file of --encryption-config cannot decrypt these values",
        next_step=step,
    )
