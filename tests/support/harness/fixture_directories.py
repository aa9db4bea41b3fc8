"""A pytest plugin that deletes a module-scoped fixture's temporary directories at teardown, unless a test has failed in
the meantime. pytest itself only cleans up `tmp_path` in this way.

This saves disk space in the soak suite, which interleaves tests from all modules and therefore recreates their fixtures
many times. Some fixtures use more than a gigabyte.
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

    # Register this finalizer before the fixture's finalizers, so that it runs after the fixture's servers have
    # stopped.
    fixturedef.addfinalizer(remove)
    try:
        return (yield)
    finally:
        made.update(set(base.iterdir()) - earlier)
