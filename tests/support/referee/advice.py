"""Pure functions that extract suggested commands from backstay's output and detect whether a command failed or had no effect."""

import re
from collections.abc import Iterator

from tests.support.commands.typed_commands import without_note
from tests.support.incidents.followed_advice import changes_something

_LABELLED = re.compile(
    r"^ *(?:NEXT|Next|To restore(?: it)?|If intended|To inspect|To list keys): +(.*(?:\n {4,}\S.*)*)", re.MULTILINE
)
_COMMAND = re.compile(r"(?:^|`)((?:sudo )?backstay [a-z][^`&]*)")
_AFTER_OTHER_WORK = re.compile(r"\b(then|if|again|once)\b", re.IGNORECASE)
_NEEDS_INPUT = re.compile(r" [A-Z]{2,}\b|--identity -$")
"""Matches a command with a placeholder, or one that waits for the user to paste a key."""
_NEVER_ENDS = re.compile(r"backstay (run|archive|console|serve)\s*$")
_ERROR = re.compile(r"^(?:Error: |Traceback |warning: nothing was changed).*", re.MULTILINE)
_CODE = re.compile(r"code: ([a-z-]+)")
QUESTIONS = ("key-unavailable", "source-unclear")
"""The error codes that a non-interactive command returns where an interactive one would prompt the user."""


def printed_commands(text: str) -> Iterator[str]:
    """Yield the runnable backstay commands that `text` suggests as next steps.

    Only the first command of each step is considered. It is skipped if it needs input from the user, depends on other work
    being done first, or runs indefinitely.
    """
    for step in _LABELLED.findall(text):
        words = " ".join(without_note(step).split())
        found = _COMMAND.search(words)
        if found is None or _AFTER_OTHER_WORK.search(words[: found.start()]):
            continue
        line = found[1].strip()
        if not _NEEDS_INPUT.search(line) and not _NEVER_ENDS.search(line):
            yield line


def as_trial(line: str) -> str:
    """Return a read-only form of the command `line`, adding `--dry-run` if necessary."""
    is_reading = not changes_something(line) or re.search(r"backstay kube (lost|get|history)", line)
    return line if is_reading else f"{line} --dry-run"


def error_in(screen: str) -> str:
    """Return the first line of the error in a command's output, or an empty string if there is none."""
    found = _ERROR.search(screen)
    return found[0] if found else ""


def refusal_in(screen: str, excused: tuple[str, ...] = QUESTIONS) -> str:
    """Return the first line of the error in a command's output, unless its code is in `excused`."""
    code = _CODE.search(screen)
    return "" if code and code[1] in excused else error_in(screen)


def essence(screen: str) -> str:
    """Normalise a command's output for comparison by removing times and counts."""
    return " ".join(re.sub(r"(?<!cp)\d+", "", screen).split())
