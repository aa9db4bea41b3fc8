"""The API server that most tests of this folder use: the newest one that is installed."""

import pytest

from tests.support.harness import peers
from tests.support.harness.peers import Tool


@pytest.fixture(scope="session")
def kubernetes() -> Tool:
    """The API server, its controllers and kubectl; without them the tests fail."""
    return peers.newest_kubernetes()
