"""Matches phrases in messages from other programs, ignoring case and quotation marks. ` ... ` in a phrase matches any text."""

import re
from functools import cache

_QUOTES = re.compile(r"""\\[nt]|[\\"'`´“”‘’«»]""")


def contains_phrase(phrases: tuple[str, ...], text: str) -> bool:
    """Check whether `text`, which must already be normalised, contains any of `phrases`."""
    return _pattern(phrases).search(text) is not None


def normalized(text: str) -> str:
    """Convert `text` to lower case, remove quotation marks and escapes, and collapse whitespace."""
    return " ".join(_QUOTES.sub(lambda found: " " if found[0][1:] else "", text).lower().split())


@cache
def _pattern(phrases: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile(
        "|".join(".*".join(re.escape(part.lower()) for part in phrase.split(" ... ")) for phrase in phrases)
    )
