"""The page about the repository's format says what the code says: its vectors are the tests', its tests are there."""

import re
from pathlib import Path

from tests.support.samples.crypto_vectors import DOCUMENT, PUBLIC, SEALED, SECRET

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs" / "formats" / "repository.md").read_text()


def test_the_vectors_of_the_page_are_those_that_the_tests_hold() -> None:
    compact = re.sub(r"\s+", "", PAGE)
    assert SEALED in compact
    for line in DOCUMENT.decode().splitlines():
        assert line in PAGE
    for text in (SECRET, PUBLIC):
        assert text in PAGE
