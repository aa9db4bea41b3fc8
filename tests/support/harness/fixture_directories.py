"""A plugin of pytest: it removes the directories of a module's fixture when that ends, unless a test has failed meanwhile.

pytest does this only for `tmp_path`. The soak mixes the tests of all modules, so it makes their fixtures again and again,
and some of them fill more than a gigabyte.
"""

import shutil
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> Generator[None, Any, Any]:
    if fixturedef.scope != "module" or "tmp_path_factory" not in fixturedef.argnames:
        return (yield)
    base: Path = request.getfixturevalue("tmp_path_factory").getbasetemp()
    earlier, failures = set(base.iterdir()), request.session.testsfailed
    made: set[Path] = set()

    def remove() -> None:
        if request.session.testsfailed == failures:
            for directory in made:
                shutil.rmtree(directory, ignore_errors=True)

    fixturedef.addfinalizer(remove)  # before the fixture adds its own, so that its servers have ended by then
    try:
        return (yield)
    finally:
        made.update(set(base.iterdir()) - earlier)
