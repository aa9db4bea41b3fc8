"""Re-encrypts stored values to match the key file: enables or disables encryption, or rotates the key. Revisions are
unchanged.

The database's encryption metadata (`SealingNote`) identifies the keys in use without containing them. It also records
the policy with which all values are encrypted. The policy is left empty during re-encryption, which marks the procedure
as unfinished.

    step                                                     if the process is killed after this step
    1  write metadata with both keys and no policy           the procedure restarts on the next startup
    2  start a new WAL segment that uses the new key         the procedure restarts; the metadata lists both keys
    3  rewrite the database and delete the old segments      the procedure restarts, with little left to do
    4  write metadata with the new keys and their policy     done; the old keys can be removed from the key file

`seal_at_start` performs all steps before the server accepts clients. `server/runner/key_rotation.py` performs them
while the server is running.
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
"""The index of the only WAL entry in a newly created data directory."""
NOTHING = encode_request(Request(requests.Txn(), 1))
"""A no-op WAL entry, written at the start of the new segment. Once a checkpoint includes this entry, all older segments
can be deleted.
"""


def seal_at_start(store: DurableStore, sealing: Sealing) -> bool:
    """Re-encrypt all stored values with the encryption settings in `sealing`, and use the same settings for future
    writes. Return True if any change was needed.
    """
    state = store.state
    if is_sealed(store, sealing):
        state.sealing = sealing
        return False
    # The WAL may contain values even at revision 1.
    if state.revision > EMPTY_STORE or state.consistent_index > _FOUNDING:
        state.sealing_note = both_keys(state, sealing)
        checkpoint(store, grows=True)
        store.journal.begin_segment()
        store.submit([NOTHING], None)
        checkpoint(store, build=partial(build_database, sealing=sealing))
    state.sealing, state.sealing_note = sealing, sealing.note()
    checkpoint(store, grows=True)
    return True


def is_sealed(store: DurableStore, sealing: Sealing) -> bool:
    """Check whether all values on disk are already encrypted as `sealing` specifies."""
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
    """Return the encryption metadata to use during key rotation, which identifies both the old and the new keys."""
    before, after = state.sealing_note, sealing.note()
    return SealingNote((*(before.probes if before else ()), *(after.probes if after else ())))
