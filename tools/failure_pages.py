"""Writes the findings of each cause into its page in docs/guide/failures/, from doctor's own rules and signatures.

It only names the findings, which codes.md explains. It spells out the remedies for lines of a log, which stand nowhere else.
`tools.generate_reference` calls it. The text between the two markers is replaced; the rest of a page is written by hand.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from backstay.doctor import signatures
from backstay.doctor.rules import RULES

DIRECTORY = Path("docs/guide/failures")
BEGIN, END = "<!-- findings: written by tools/failure_pages.py -->", "<!-- end of the findings -->"

_CODES = "../../reference/codes.md#findings"
_BLOCK = re.compile(f"{BEGIN}.*?{END}", re.DOTALL)
_STEP_ENDS = re.compile(r"; (?=(?:[^`]*`[^`]*`)*[^`]*$)")
"""A semicolon that is not inside a command."""
_LOWER_CASE = ("etcd", "kubeadm", "k3s", "doctor", "backstay", "systemd", "docker")


def failure_pages() -> dict[Path, str]:
    """The page of every cause. Raises `ValueError` if a cause has no page, or if a page has no markers."""
    pages = {}
    for cause in dict.fromkeys(rule.cause for rule in RULES):
        path, findings = DIRECTORY / f"{cause}.md", "\n".join((BEGIN, *_findings(cause), END))
        text = path.read_text() if path.exists() else ""
        if (block := _BLOCK.search(text)) is None:
            raise ValueError(f"the cause `{cause}` needs the page {path}, with the lines {BEGIN} and {END}")
        pages[path] = text[: block.start()] + findings + text[block.end() :]
    return pages


def _findings(cause: str) -> Iterator[str]:
    kinds = dict.fromkeys(kind for rule in RULES if rule.cause == cause for kind in rule.proven_by)
    codes = [f"`{kind.code}`" for kind in kinds]
    if codes != [f"`{cause}`"]:
        yield ""
        yield f"Related findings: {', '.join(codes)}. See [error and finding codes]({_CODES}) for how to fix each one."
    rows = [row for row in signatures.ALL if row.proves in kinds and row.remedy]
    if rows:
        yield ""
        yield "| log message | solution |"
        yield "|---|---|"
        yield from (f"| {_quoted(row.phrases)} | {_sentences(row.remedy)} |" for row in rows)
    yield ""


def _sentences(remedy: str) -> str:
    """A remedy is one line on a terminal. On a page, each of its steps is a sentence."""
    steps = (step if step.startswith(_LOWER_CASE) else step[0].upper() + step[1:] for step in _STEP_ENDS.split(remedy))
    return ". ".join(steps) + "."


def _quoted(phrases: Sequence[str]) -> str:
    """At most two phrases. Those without gaps are preferred, because a reader can search for them."""
    whole = [phrase for phrase in phrases if " ... " not in phrase] or phrases[-1:]
    return " or ".join(f"`{phrase.strip(': ')}`" for phrase in whole[:2])
