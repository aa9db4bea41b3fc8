"""Writes the findings of each cause into its page in docs/guide/failures/, from doctor's own rules and signatures.

`tools.generate_reference` calls it. The text between the two markers is replaced; the rest of a page is written by hand.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from backstay.doctor import signatures
from backstay.doctor.priority import RULES

DIRECTORY = Path("docs/guide/failures")
BEGIN, END = "<!-- findings: written by tools/failure_pages.py -->", "<!-- end of the findings -->"
LISTED_MESSAGES = 6

_BLOCK = re.compile(f"{BEGIN}.*?{END}", re.DOTALL)


def failure_pages() -> dict[Path, str]:
    """The page of every cause. Raises `OSError` if a cause has no page, and `ValueError` if a page has no markers."""
    pages = {}
    for cause in dict.fromkeys(rule.cause for rule in RULES):
        path, table = DIRECTORY / f"{cause}.md", "\n".join((BEGIN, *_table(cause), END))
        if (block := _BLOCK.search(text := path.read_text(encoding="utf-8"))) is None:
            raise ValueError(f"{path} needs the lines {BEGIN} and {END}")
        pages[path] = text[: block.start()] + table + text[block.end() :]
    return pages


def _table(cause: str) -> Iterator[str]:
    yield from (
        "",
        "| finding | meaning | in the log (quotation marks left out) | remedy |",
        "| --- | --- | --- | --- |",
    )
    for kind in dict.fromkeys(kind for rule in RULES if rule.cause == cause for kind in rule.proven_by):
        remedies: dict[str, list[str]] = {kind.remedy: []}
        for row in (row for row in signatures.ALL if row.proves == kind):
            remedies.setdefault(row.remedy or kind.remedy, []).extend(row.says)
        for remedy, messages in remedies.items():
            quoted = [f"`{message.strip(': ').replace('/ ... :', 'PATH:')}`" for message in dict.fromkeys(messages)]
            listed = ", ".join(quoted[:LISTED_MESSAGES]) + (", and others" if quoted[LISTED_MESSAGES:] else "")
            first = (f"`{kind.code}`", kind.meaning) if remedy == kind.remedy else ("", "")
            yield f"| {' | '.join((*first, listed, remedy))} |"
    yield ""
