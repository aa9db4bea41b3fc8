"""Pages that name the test which holds what they say: a test that is named is there."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def require_test(path: str, name: str, who: str) -> None:
    """Fail, naming `who` says so, unless the file at `path` has the test `name`."""
    assert (ROOT / path).is_file(), f"{who}: there is no {path}"
    found = re.search(rf"^\s*def {name}\(", (ROOT / path).read_text(), re.MULTILINE)
    assert found, f"{who}: {path} has no {name}"
