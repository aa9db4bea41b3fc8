"""Finds the statements in a package that a block of code did not execute.

Example:

    with StatementCoverage(package) as coverage:
        ...
    assert not coverage.missing
"""

import ast
import sys
from pathlib import Path
from types import FrameType, ModuleType
from typing import Any, Self


class StatementCoverage:
    """Tracks statement coverage in the bodies of synchronous functions, excluding `assert_never` calls. Tracing stops
    for a function once it is fully covered.
    """

    def __init__(self, package: ModuleType) -> None:
        self._waiting: dict[tuple[str, str], set[int]] = {}
        for path in Path(package.__path__[0]).rglob("*.py"):
            for function in ast.walk(ast.parse(path.read_text())):
                if isinstance(function, ast.FunctionDef):
                    self._waiting.setdefault((str(path), function.name), set()).update(_lines_of(function))

    @property
    def missing(self) -> list[str]:
        """The statements that were not executed, in FILE:LINE format."""
        return [f"{Path(file).name}:{line}" for (file, _), lines in self._waiting.items() for line in sorted(lines)]

    def __enter__(self) -> Self:
        self._before = sys.gettrace()
        sys.settrace(self._trace)
        return self

    def __exit__(self, *problem: object) -> None:
        sys.settrace(self._before)

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        if not (lines := self._waiting.get((frame.f_code.co_filename, frame.f_code.co_name))):
            return None
        if event == "line":
            lines.discard(frame.f_lineno)
        return self._trace


def _lines_of(node: ast.AST) -> set[int]:
    """Return the first line number of each statement in `node`, excluding docstrings, `assert_never` calls and the
    bodies of nested functions.
    """
    lines = set()
    for child in ast.iter_child_nodes(node):
        is_exempt = isinstance(child, ast.Expr) and ast.unparse(child).startswith(("'", '"', "assert_never("))
        if isinstance(child, ast.stmt) and not is_exempt:
            lines.add(child.lineno)
        if not isinstance(child, ast.FunctionDef):
            lines |= _lines_of(child)
    return lines
