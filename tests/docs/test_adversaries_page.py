"""The page of the adversaries is held by tests: each that it names is there, and every adversary has some."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs" / "adversaries.md").read_text()
PARTS = PAGE.partition("## What remains")[0].split("\n## ")[1:]


def test_every_adversary_is_held_by_tests_that_are_there() -> None:
    assert len(PARTS) == 7
    for part in PARTS:
        table, _, held = part.partition("<!-- held by -->")
        assert "| reads | changes | deletes | how you notice |" in table
        lines = re.findall(r"^\* (tests/.*)$", held, re.MULTILINE)
        assert lines, part[:60]
        for line in lines:
            path = ""
            for each in line.split(", "):
                file, _, name = each.partition("::")
                path = file or path
                text = (ROOT / path).read_text()
                assert re.search(rf"^def {name}\(", text, re.MULTILINE), each
