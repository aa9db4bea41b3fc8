"""A repository that has filled its storage can still be cleaned."""

import pytest

from backstay import errors
from backstay.blobs.interface import Content, pieces
from backstay.errors import BackstayError
from backstay.repository.retention.reserved_space import PIECE_BYTES, PIECES, keep_room, with_room
from tests.support.backups.maintained_repository import GRACE, MaintainedRepository
from tests.support.backups.sample_repository import Cluster
from tests.support.services.memory_store import MemoryStore


class QuotaStore(MemoryStore):
    """A storage of `limit` bytes; 0 is none."""

    limit = 0

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        whole = b"".join(pieces(content))
        if self.limit and self.used + len(whole) > self.limit:
            raise errors.StorageFull("cannot write", where=self.location)
        return super().put(name, whole, create_only=create_only)

    @property
    def used(self) -> int:
        return sum(blob.size for blob in self.list())


@pytest.mark.parametrize("has_room", [True, False], ids=["with room", "of an older release"])
def test_marks_and_a_sweep_find_room_on_a_full_storage(has_room: bool) -> None:
    """Both commands must write before they can delete."""
    store, cluster = QuotaStore(), Cluster()
    repo = MaintainedRepository(store=store)
    store.clock = repo.clock
    if has_room:
        keep_room(store)
    else:
        for number in range(40):  # what verifications leave in a year
            store.put(f"facts/2026{number:04d}/{number:016x}", bytes(1000))
    points = []
    for number in range(6):
        cluster.put(b"a%d" % number, bytes(2000))
        points.append(repo.back_up(cluster))
    store.limit = store.used
    with pytest.raises(BackstayError, match="cannot write"):
        repo.back_up(cluster)
    repo.expire([point.manifest for point in points[:3]])
    repo.pass_time(hours=GRACE.total_seconds() / 3600 + 1)
    store.limit = max(store.limit, store.used)
    assert repo.sweep().points
    assert store.used < store.limit
    repo.assert_all_restore()


def test_room_is_only_given_for_a_full_storage_and_as_little_as_possible() -> None:
    store = QuotaStore()
    keep_room(store)
    keep_room(store)
    assert store.used == PIECES * PIECE_BYTES
    store.limit = store.used
    assert with_room(store, lambda: store.put("trust/1", b"small")) == 5
    assert len(store.list("gc/room-")) == PIECES - 1

    def fail() -> None:
        raise errors.StorageDenied("no")

    with pytest.raises(BackstayError):
        with_room(store, fail)
    assert len(store.list("gc/room-")) == PIECES - 1
