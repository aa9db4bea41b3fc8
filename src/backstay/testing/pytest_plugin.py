"""pytest fixtures that are available as soon as backstay is installed: `etcd`, and `etcd_factory` for a server with
custom options.

    def test_a_key_is_kept(etcd):
        with etcd.client() as client:
            client.kv.put(b"a", b"1")
            assert client.kv.get(b"a").value == b"1"

pytest imports this module in every session, even if no test uses it, so the rest of backstay is imported only when a
fixture is requested.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from backstay import testing

type _Server = testing.Etcd
"""An alias that defers the import, because pytest evaluates the annotations of fixtures."""


@pytest.fixture
def etcd(etcd_factory: Callable[..., _Server]) -> _Server:
    """Provide a fresh etcd server for a single test. It starts within milliseconds on a thread of the test process and
    is removed after the test.
    """
    return etcd_factory(in_process=True)


@pytest.fixture
def etcd_factory() -> Iterator[Callable[..., _Server]]:
    """Provide a function that starts an etcd server and accepts the same arguments as `backstay.testing.Etcd`. All
    servers are stopped after the test.
    """
    with ExitStack() as started:

        def start(*arguments: Any, **settings: Any) -> _Server:
            return started.enter_context(testing.Etcd(*arguments, **settings))

        yield start
