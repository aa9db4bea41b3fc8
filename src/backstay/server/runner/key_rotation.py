"""Enable or disable encryption at rest, or rotate the encryption key, while the server is serving clients.

The steps are the same as in `store/durable/reencryption.py`:

* List both the old and the new key in the metadata.
* Start a new WAL segment that uses the new key.
* Rewrite the database with the new key.
* Remove the old key from the metadata.

If a step fails, all values remain readable, and the process is repeated at the next start or key change. Only the
checkpoints and the wait for the WAL run outside the event loop thread.
"""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress

from backstay.errors import BackstayError
from backstay.formats import schema
from backstay.formats.encryption_metadata import decode_sealing_note
from backstay.server.handler import StoreHandler
from backstay.server.runner.checkpoint_scheduler import Checkpointing
from backstay.store.durable import DurableStore
from backstay.store.durable.open import check_keys
from backstay.store.durable.reencryption import NOTHING, both_keys, is_sealed
from backstay.store.encryption import Sealing
from backstay.telemetry.log import fields

_log = logging.getLogger(__name__)


class KeyChange:
    """The state machine for online encryption key rotation. `start_checkpoint` is called to start a requested checkpoint."""

    def __init__(
        self,
        store: DurableStore,
        checkpointing: Checkpointing,
        handler: StoreHandler,
        start_checkpoint: Callable[[], None],
    ) -> None:
        self._store = store
        self._checkpointing = checkpointing
        self._handler = handler
        self._context = handler.context
        self._start_checkpoint = start_checkpoint
        self._wanted: Sealing | None = None
        self._next: Sealing | None = None
        """The keys for the next rotation, set if `begin` is called while a rotation is in progress."""

    def begin(self, sealing: Sealing) -> None:
        """Start re-encrypting all values with `sealing`. If `StoreKeyMissing` is raised, nothing has been changed."""
        state = self._store.state
        check_keys(self._store.directory, state, sealing, state.sealing.lost_names if state.sealing is not None else ())
        if self._wanted is not None:
            self._next = sealing
            return
        if is_sealed(self._store, sealing):
            state.sealing = sealing
            return
        self._wanted = sealing
        state.sealing_note = both_keys(state, sealing)
        self._checkpoint(self._use, defragments=False)

    def _checkpoint(self, then: Callable[[Sealing], None], *, defragments: bool) -> None:
        """Request a checkpoint, and call `then` once it has succeeded."""

        def made(failure: BackstayError | None) -> None:
            sealing = self._wanted
            assert sealing is not None
            if failure is None and self._is_noted():
                then(sealing)
            elif failure is None:
                # The checkpoint succeeded but did not store the current encryption key metadata. This happens after a
                # failed checkpoint, because the next one rewrites the file with the old metadata. Run another
                # checkpoint to store it.
                self._checkpoint(then, defragments=False)
            else:
                self._end()
                _log.error(
                    "failed to re-encrypt all values with the new key; the server will retry after the next reload or restart",
                    extra=fields(error=str(failure)),
                )

        self._checkpointing.request(made, defragments=defragments)
        self._context.post(self._start_checkpoint)

    def _is_noted(self) -> bool:
        """Check whether the database file already contains the current encryption key metadata."""
        note, stored = (
            self._store.state.sealing_note,
            dict(self._store.state.base.items(schema.META)).get(schema.SEALING),
        )
        return (decode_sealing_note(stored).probes if stored is not None else ()) == (
            note.probes if note is not None else ()
        )

    def _use(self, sealing: Sealing) -> None:
        """Switch to the new key and start a new WAL segment. This is called once the database file lists both the old
        and the new key.
        """
        self._store.state.sealing = sealing

        def cut() -> None:
            with suppress(BackstayError):  # A WAL failure stops the server anyway.
                self._store.journal.begin_segment()  # Blocks on disk I/O.
                self._context.post(lambda: self._context.entries.append(NOTHING))
                self._context.post(self._rewrite)

        threading.Thread(target=cut, name="new segment", daemon=True).start()

    def _rewrite(self) -> None:
        self._checkpointing.seal_again(self._wanted)
        self._checkpoint(self._note, defragments=True)

    def _note(self, sealing: Sealing) -> None:
        """Remove the old keys from the metadata, because no value in the database file or the WAL is encrypted with
        them any longer.
        """
        self._checkpointing.seal_again(None)
        self._handler.forget_hashes()
        self._store.state.sealing_note = sealing.note()
        self._checkpoint(self._finish, defragments=False)

    def _finish(self, sealing: Sealing) -> None:
        if sealing.writers:
            message = (
                "all values are now encrypted with the new key. You can remove the old keys from the key file, but "
                "store them safely because older backups still require them"
            )
            _log.info(message, extra=fields(keys=sealing.writer_names))
        else:
            _log.info(
                "all values are now stored in plain text. You can remove the keys from the key file, but store them "
                "safely because older backups still require them"
            )
        self._end()

    def _end(self) -> None:
        self._checkpointing.seal_again(None)
        self._wanted = None
        if self._next is not None:
            following, self._next = self._next, None
            try:
                self.begin(following)
            except BackstayError as problem:
                _log.error(
                    "cannot use the updated --encryption-config file; keeping the current keys",
                    extra=fields(error=str(problem)),
                )
