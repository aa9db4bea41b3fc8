"""The files of the newest release that `make release` has built."""

from pathlib import Path

import pytest

from tests.release.proof import Release
from tools.release.names import ROOT


@pytest.fixture(scope="session")
def release() -> Release:
    """The newest directory in build/release."""
    found = sorted((ROOT / "build" / "release").glob("*/SHA256SUMS"), key=lambda path: path.stat().st_mtime)
    assert found, "build the files first: make release VERSION=..."
    return Release(found[-1].parent)


@pytest.fixture
def place(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory that every user may enter, as the image's user does.

    Only pytest's own directories are opened: with `--basetemp`, the one above them may be /tmp or a home directory.
    """
    base = tmp_path_factory.getbasetemp()
    tmp_path.chmod(0o755)
    base.chmod(0o755)
    if base.parent.name.startswith("pytest-of-"):
        base.parent.chmod(0o755)
    return tmp_path
