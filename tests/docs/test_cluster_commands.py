"""`make test-cluster` types commands as the guides print them. This finds a changed guide without booting a guest."""

import ast
import runpy
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("path", sorted((ROOT / "tests/cluster").glob("test_*.py")), ids=lambda path: path.stem)
def test_the_guides_print_the_commands_that_are_typed_on_the_real_cluster(path: Path) -> None:
    names = runpy.run_path(str(path))
    missing = []
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "type":
            if ast.unparse(node.func.value) == "stage":  # the referee types what the screens print
                continue
            page, command = (eval(ast.unparse(argument), names) for argument in node.args[:2])
            missing += [] if command in (ROOT / page).read_text("utf-8") else [(page, command)]
    assert missing == []
