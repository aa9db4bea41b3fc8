"""A directory, memory and the wrappers keep the contract of a blob store. `tests/storage` has the drivers that need a server."""

import random
from collections.abc import Callable
from itertools import count
from pathlib import Path

import pytest

from backstay.blobs import BlobStore
from backstay.blobs.capability_probe import probe
from backstay.blobs.interface import Answer, Content
from backstay.blobs.local import LocalStore
from backstay.blobs.wrappers.rate_limit import LimitedStore, Rate
from backstay.blobs.wrappers.retry import RetryingStore
from backstay.runtime.clock import SystemClock
from backstay.testing import ContractBroken, check_blob_store
from tests.support.services.memory_store import MemoryStore
from tests.support.services.metered_store import MeteredStore

pytestmark = pytest.mark.slow

WRAPPERS: dict[str, Callable[[BlobStore], BlobStore]] = {
    "retrying": lambda inner: RetryingStore(inner, SystemClock(), random.Random(1)),
    "limited": lambda inner: LimitedStore(inner, upload=Rate(1e12, SystemClock()), download=Rate(1e12, SystemClock())),
    "metered": lambda inner: MeteredStore(inner, SystemClock()),
}


def test_memory_keeps_the_contract() -> None:
    check_blob_store(MemoryStore)


def test_a_directory_keeps_the_contract(tmp_path: Path) -> None:
    numbers = count()

    def make() -> BlobStore:
        root = tmp_path / str(next(numbers))
        root.mkdir()
        return LocalStore(root)

    check_blob_store(make)


@pytest.mark.extended(after=2)
@pytest.mark.parametrize("wrapper", sorted(WRAPPERS))
def test_a_wrapper_keeps_the_contract(wrapper: str) -> None:
    check_blob_store(lambda: WRAPPERS[wrapper](MemoryStore()))


def test_a_store_that_overwrites_is_found_out() -> None:
    class Overwriting(MemoryStore):
        def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
            return super().put(name, content, create_only=False)

    with pytest.raises(ContractBroken) as caught:
        check_blob_store(Overwriting)
    assert set(caught.value.broken) == {
        "an existing object is not overwritten",
        "only one of several writers creates an object",
    }
    measured = probe(Overwriting(), SystemClock(), random.Random(1))
    assert measured.features.create_refuses_existing is Answer.NO
    assert [finding.code for finding in measured.findings] == ["store-overwrites"]
