"""The page of promises is true: every test that it names is there, and every promise stands on it once."""

import ast
import re
from pathlib import Path

from tests.docs.named_tests import require_test

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs" / "promises.md").read_text()
PROMISES = re.findall(r"^### P(\d+): .+\n\n((?:\* `.+`\n)+)", PAGE, re.MULTILINE)
ALL = range(1, 28)


def test_every_test_that_holds_a_promise_is_there() -> None:
    for number, held in PROMISES:
        for path, name in re.findall(r"`(.+)::(.+)`", held):
            require_test(path, name, f"P{number}")


def test_every_promise_is_held_or_said_not_to_be() -> None:
    held = [int(number) for number, _ in PROMISES]
    assert held == sorted(set(held)), "each once, in order"
    open_ones = {int(number) for number in re.findall(r"P(\d+)", PAGE.partition("## Not promised yet")[2])}
    assert open_ones.isdisjoint(held)
    assert sorted(open_ones | set(held)) == list(ALL)


def test_no_test_of_a_guarantee_is_moved_out_of_ci() -> None:
    for path, name in re.findall(r"`(.+)::(.+)`", PAGE):
        functions = ast.parse((ROOT / path).read_text()).body
        decorators = [mark for node in functions if getattr(node, "name", "") == name for mark in node.decorator_list]
        assert not any("mark.extended" in ast.unparse(mark) for mark in decorators), f"{path}::{name}"
