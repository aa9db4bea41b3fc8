"""Whether a file is cached is known on every build of Python."""

import os
from pathlib import Path

from backstay.runtime.memory import is_in_page_cache


def test_the_page_cache_is_detected() -> None:
    with Path(__file__).open("rb") as file:
        file.read()
        assert is_in_page_cache(file.fileno(), 10)


def test_a_read_that_would_block_is_not_cached() -> None:
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb"):
        assert not is_in_page_cache(reader, -1)
