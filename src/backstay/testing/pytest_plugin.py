"""Fixtures for pytest, available as soon as backstay is installed: `etcd`, and `etcd_factory` for an etcd with other options.

    def test_a_key_is_kept(etcd):
        with etcd.client() as client:
            client.kv.put(b"a", b"1")
            assert client.kv.get(b"a").value == b"1"

pytest imports this module in every run, even if no test uses it. So it imports the rest of backstay only when a test requests a
fixture.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

lazy from backstay.testing.etcd import Etcd


@pytest.fixture
def etcd(etcd_factory: Callable[..., Etcd]) -> Etcd:
    """A new etcd for this test alone. It starts within milliseconds on a thread of this process, and is removed after the test."""
    return etcd_factory(in_process=True)


@pytest.fixture
def etcd_factory() -> Iterator[Callable[..., Etcd]]:
    """A function that starts an etcd, with the arguments of `backstay.testing.Etcd`. Every etcd is stopped after the test."""
    with ExitStack() as started:

        def start(*arguments: Any, **settings: Any) -> Etcd:
            return started.enter_context(Etcd(*arguments, **settings))

        yield start
