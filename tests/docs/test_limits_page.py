"""The page of limits says what the code does, and each limit is tried by a test."""

import importlib
import re
from pathlib import Path

import pytest

from tests.docs.named_tests import require_test

ROOT = Path(__file__).resolve().parents[2]
ROWS = re.findall(
    r"^\| .+? \| (\d+)(?: ([KMG])iB)? \| ([\w.]+) \| ([\w/.]+)::(\w+) \|$",
    (ROOT / "docs" / "reference" / "limits.md").read_text(),
    re.MULTILINE,
)


def test_every_row_is_read() -> None:
    page = (ROOT / "docs" / "reference" / "limits.md").read_text()
    assert len(ROWS) == sum(line.startswith("| ") for line in page.splitlines()) - 1


@pytest.mark.parametrize(("number", "unit", "name", "file", "test"), ROWS, ids=lambda each: each)
def test_every_documented_limit_matches_the_code_and_has_a_test(
    number: str, unit: str, name: str, file: str, test: str
) -> None:
    module, _, constant = name.rpartition(".")
    wanted = int(number) << {"": 0, "K": 10, "M": 20, "G": 30}[unit]
    assert getattr(importlib.import_module(f"backstay.{module}"), constant) == wanted
    require_test(file, test, name)
