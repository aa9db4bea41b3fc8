"""An accepted loss explains the same loss in a place that was away, and no other."""

from datetime import UTC, datetime, timedelta

import pytest

from backstay.formats.break_kind import BreakKind
from backstay.history.acceptance import acceptance_of, decode_acceptances, encode_acceptance, is_accepted_elsewhere
from backstay.history.holds import KeptBackup


def loss(first_night: int, last_night: int, *counts: int) -> KeptBackup:
    """A deletion, or without `counts` a restore of etcd. The backup that notices it takes ten minutes."""
    since, until = (datetime.fromtimestamp(0, UTC) + timedelta(days=night) for night in (first_night, last_night))
    kind = BreakKind.KEYS_LOST if counts else BreakKind.WENT_BACK
    return KeptBackup(name="", source="", since=since, until=until + timedelta(minutes=10), kind=kind, counts=counts)


@pytest.mark.parametrize(
    ("own", "accepted", "expected"),
    [
        (loss(1, 2, 100, 40), [loss(1, 2, 100, 40)], True),
        (loss(0, 5, 110, 35), [loss(1, 2, 100, 40)], True),
        (loss(0, 5, 100, 10), [loss(1, 2, 100, 40)], False),
        (loss(0, 5, 100, 10), [loss(2, 3, 40, 10)], False),
        (loss(0, 5, 100, 10), [loss(2, 3, 40, 10), loss(1, 2, 100, 40)], True),
        (loss(2, 3, 40, 10), [loss(1, 2, 100, 40)], False),
        (loss(1, 2, 100, 40), [loss(2, 3, 40, 10)], False),
        (loss(7, 8, 100, 40), [loss(1, 2, 100, 40)], False),
        (loss(0, 5), [loss(1, 2)], True),
        (loss(2, 3), [loss(1, 2)], False),
        (loss(1, 2), [loss(2, 3)], False),
        (loss(0, 5), [loss(1, 2, 100, 40)], False),
        (loss(0, 5, 100, 40), [loss(1, 2)], False),
    ],
)
def test_only_the_same_loss_is_accepted(own: KeptBackup, accepted: list[KeptBackup], expected: bool) -> None:
    assert is_accepted_elsewhere(own, [acceptance_of("shop", one) for one in accepted], 0.5) is expected


def test_only_sound_notes_about_the_same_cluster_count() -> None:
    own, other = (acceptance_of(cluster, loss(1, 2, 100, 40)) for cluster in ("shop", "pay"))
    lines = [encode_acceptance(own), encode_acceptance(other), encode_acceptance(own)[:-9], "cleaned up"]
    assert decode_acceptances(lines, "shop") == {own}
