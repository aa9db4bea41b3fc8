"""What the tests of the labs share: somebody who is not root, for labs refuse him."""

from collections.abc import Iterator

import pytest

from tests.support.commands.ordinary_user import OrdinaryUser, ordinary_user


@pytest.fixture(scope="session")
def learner() -> Iterator[OrdinaryUser]:
    with ordinary_user() as user:
        yield user
