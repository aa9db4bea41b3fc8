"""Makes the stored values follow the key file: turns encryption on or off, or changes the key. Revisions do not change.

The note of a store (`SealingNote`) identifies the keys that encrypt its values, without containing these keys. It also has the rule
that all values follow.

    step                                                     if the process is killed after it
    1  write a note with both keys, without a rule           the next start begins again
    2  continue in a new log segment, with the new key       the next start begins again; the note has both keys
    3  rewrite the base, and delete the old segments         the next start begins again, and finds little to do
    4  write a note with the new keys and their rule         finished: the old keys may be removed from the key file

`seal_at_start` does all steps before the store serves clients. `server/runner/key_rotation.py` does them while it serves clients.
"""

from functools import partial

from backstay.formats import requests
from backstay.formats.encryption_metadata import SealingNote
from backstay.formats.requests import Request, encode_request
from backstay.store.durable.checkpoint import checkpoint
from backstay.store.durable.checkpoint_child import build_database
from backstay.store.durable.open import DurableStore
from backstay.store.encryption import Sealing
from backstay.store.state import EMPTY_STORE, StoreState

_FOUNDING = 1
"""The index of the only entry in the log of a new store."""
NOTHING = encode_request(Request(requests.Txn(), 1))
"""A log entry that changes nothing. It is the first in the new segment, so that a checkpoint can delete all older segments."""


def seal_at_start(store: DurableStore, sealing: Sealing) -> bool:
    """Seal all values as `sealing` demands, and use it from now on. Returns whether something had to be changed."""
    state = store.state
    if is_sealed(store, sealing):
        state.sealing = sealing
        return False
    if state.revision > EMPTY_STORE or state.consistent_index > _FOUNDING:  # the log may have values even at revision 1
        state.sealing_note = both_keys(state, sealing)
        checkpoint(store, grows=True)
        store.journal.begin_segment()
        store.submit([NOTHING], None)
        checkpoint(store, build=partial(build_database, sealing=sealing))
    state.sealing, state.sealing_note = sealing, sealing.note()
    checkpoint(store, grows=True)
    return True


def is_sealed(store: DurableStore, sealing: Sealing) -> bool:
    """Whether all values on disk already follow the rule of `sealing`."""
    note, wanted = store.state.sealing_note, sealing.note()
    if note is None or wanted is None:
        return note is wanted
    if note.rule != wanted.rule or store.has_foreign_entries:
        return False
    return all(
        revision_key.tombstone or sealing.is_current(item.key, item.value)
        for revision_key, item in store.state.records()
    )


def both_keys(state: StoreState, sealing: Sealing) -> SealingNote:
    """The note during a change of keys: it identifies the old and the new keys."""
    before, after = state.sealing_note, sealing.note()
    return SealingNote((*(before.probes if before else ()), *(after.probes if after else ())))
