"""The archive keeps a batch on this host until the repository has all of its bytes."""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.crypto.sealing import ObjectClass
from backstay.jobs.archive.sending import Sender
from backstay.jobs.archive.spool import Spool
from backstay.repository import names
from tests.support.backing_up import Place

CONTENT = b"changes of one second"


def test_a_batch_that_the_storage_cut_short_does_not_count_as_sent(tmp_path: Path) -> None:
    """Otherwise the archive would delete its only complete copy of the batch."""
    place = Place(plaintext=True)
    whole, short = (names.run("0" * 16, ObjectClass.LOG, place.now, bytes(8), digit * 64) for digit in "ab")
    spool = Spool(tmp_path, place.repository())
    for name in (whole, short):
        spool.store.put(name, CONTENT)
    place.store.put(whole, CONTENT)
    place.store.put(short, CONTENT[:5])
    with Sender(place.repository(), spool) as sender:
        sender.finish()
        assert sender.is_sent(whole)
        assert not sender.is_sent(short)
        assert sender.problem is not None
        assert sender.problem.kind is errors.OBJECT_DAMAGED
