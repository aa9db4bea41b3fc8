"""Finds phrases in the messages of other programs, whatever their case and quotation. ` ... ` in a phrase stands for any text."""

import re
from functools import cache

_QUOTES = re.compile(r"""\\[nt]|[\\"'`´“”‘’«»]""")


def contains_phrase(phrases: tuple[str, ...], text: str) -> bool:
    """Whether a normalized `text` has one of the `phrases`."""
    return _pattern(phrases).search(text) is not None


def normalized(text: str) -> str:
    """`text` in lower case, without quotes and escapes."""
    return " ".join(_QUOTES.sub(lambda found: " " if found[0][1:] else "", text).lower().split())


@cache
def _pattern(phrases: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile(
        "|".join(".*".join(re.escape(part.lower()) for part in phrase.split(" ... ")) for phrase in phrases)
    )
