"""Chooses the unit tests of what has changed, for `make check`. It aims at a quick answer; the suites run everything."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from tools.import_graph import python_module

UNIT_TESTS = "tests/unit"


def changed_files(root: Path, base: str = "") -> list[str]:
    """The files that differ from the commit where this branch has left `base`, including new ones.

    The default is `origin/main`, or else `main`. Raises `ValueError` if git does not know the base.
    """
    candidates = [base] if base else ["origin/main", "main", "HEAD"]
    for candidate in candidates:
        if fork := _git(root, "merge-base", "HEAD", candidate).strip():
            changed = _git(root, "diff", "--name-only", "-z", fork)
            new = _git(root, "ls-files", "--others", "--exclude-standard", "-z")
            return sorted(filter(None, (changed + new).split("\0")))
    raise ValueError(f"git cannot compare this tree with {candidates[-1]}")


def unit_tests_of(root: Path, changed: Iterable[str]) -> list[str]:
    """Changed unit tests, and for a changed module those of its package that import it; if none does, all of that package."""
    texts = {
        path.relative_to(root).as_posix(): path.read_text("utf-8") for path in (root / UNIT_TESTS).rglob("test_*.py")
    }
    chosen: set[str] = set()
    for path in changed:
        if path in texts:
            chosen.add(path)
        elif path.endswith(".py") and path.startswith("tests/"):
            chosen.update(test for test, text in texts.items() if _imports(text, python_module(path)))
        else:
            package = PurePosixPath(path.removeprefix("src/backstay/")).parts[0]
            nearby = [test for test in texts if test.startswith(f"{UNIT_TESTS}/{package}/")]
            importers = [test for test in nearby if _imports(texts[test], python_module(path))]
            chosen.update(importers or nearby)
    return sorted(chosen)


def _imports(text: str, module: str) -> bool:
    package, _, name = map(re.escape, module.rpartition("."))
    return re.search(rf"\b{package}\.{name}\b|from {package} import (\([^)]*|.*)\b{name}\b", text) is not None


def _git(root: Path, *arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=False).stdout
