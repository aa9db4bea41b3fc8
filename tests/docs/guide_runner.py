"""Runs the sessions of the guide and compares what they print with what the page says.

A session is a fenced `console` block below a comment that names its scene: `<!-- executed: dead-etcd -->`. Each `$ backstay ...`
line is run on a scratch host, with absolute paths taken below its root. A line `...` stands for any lines; numbers, hashes,
times and the width of columns do not count. Where a scene has several hosts, `cp2$ backstay ...` is typed on that one, and what a
page copies out of an earlier answer (an id, an address) is what that answer really had there. With `, on a terminal` after the
scene, the page shows a terminal of 80 columns; `, on a wide terminal` wraps no line, however long the scratch paths are.
Any other page shows a pipe, and its session runs a second time on a terminal. So give a slow scene one of these two.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from backstay.text.times import MONTHS

SESSION = re.compile(
    r"<!-- executed: (?P<scene>[\w-]+)(?P<terminal>, on a (?P<wide>wide )?terminal)? -->\n+```console\n(?P<text>.*?)^```$",
    re.DOTALL | re.MULTILINE,
)
_FENCED = re.compile(r"^ *```.*?^ *```", re.DOTALL | re.MULTILINE)
_IN_SENTENCE = re.compile(r"(?:`|^    (?:\$ )?)(?P<line>(?:sudo )?backstay [^`\n]*)(?:`|$)", re.MULTILINE)
_NAME_ALONE = re.compile(r"(?:sudo )?backstay(?: [a-z][a-z-]*)*")
PROMPT = re.compile(r"^(?P<host>[a-z]+[0-9]+)?\$ ")
ELISION = "..."
SERVED = "address"
"""In this file below its root a scene names the address of what it serves; a page says `USUAL_ADDRESS`."""
USUAL_ADDRESS = "127.0.0.1:2379"
_NUMBERS = re.compile(r"\b[0-9a-f]*\d[0-9a-f]*\b|\d+")
_LINK = re.compile(r"^ {7}(?=(?:kubectl|API server|quorum|member|etcd|host):  )", re.MULTILINE)
_WRAPPED = re.compile(r"^[A-Z ]{3,5}: .*(?:\n {7}\S.*)+", re.MULTILINE)
_DATES = re.compile(rf"\b\d\d? (?:{'|'.join(MONTHS)})\b(?: \d{{4}}\b)?")
_AROUND = "',;"
_ELSEWHERE = re.compile(r"://(?!127\.|localhost)")
_UNITS = re.compile(r"# (B|kB|MB|GB)\b")


@dataclass(frozen=True, slots=True)
class Call:
    """One command line of a session and the lines that it shall print."""

    line: str
    expected: tuple[str, ...]
    host: str = ""

    def arguments(self, root: Path, copied: Mapping[str, str] | None = None) -> list[str]:
        """What follows `backstay`, with the paths of the host as paths below `root`, and copied words as they really were."""
        _, _, after = self.line.partition("backstay ")
        copied = copied or {}
        words = [
            " ".join(copied.get(part, part) for part in word.split(" ")) for word in shlex.split(after, comments=True)
        ]
        words = [f"{root}{word}" if _is_path(word) else word for word in words]
        address = root / SERVED
        if address.exists():
            words = [word.replace(USUAL_ADDRESS, address.read_text()) for word in words]
        elsewhere = [word for word in words if _ELSEWHERE.search(word)]
        assert not elsewhere, (
            f"no earlier answer of this session had {elsewhere}, and a test asks nobody but its own hosts"
        )
        return words


@dataclass(frozen=True, slots=True)
class Session:
    """The calls of one block, in order, on one host."""

    page: Path
    scene: str
    calls: tuple[Call, ...]
    on_terminal: bool = False
    is_wide: bool = False


def sessions(page: Path) -> Iterator[Session]:
    """The executed sessions of a page."""
    for found in SESSION.finditer(page.read_text()):
        yield Session(page, found["scene"], tuple(_calls(found["text"])), bool(found["terminal"]), bool(found["wide"]))


def command_lines(page: Path) -> Iterator[str]:
    """Every line of a fenced block that types a command."""
    is_inside, language = False, ""
    for line in page.read_text().splitlines():
        if line.startswith("```"):
            is_inside, language = not is_inside, line.removeprefix("```")
        elif is_inside and (prompt := PROMPT.match(line)):
            yield line[prompt.end() :]
        elif language == "sh":
            yield line


def commands_in_sentences(page: Path) -> Iterator[str]:
    """Every command outside of fenced blocks that is more than the name of one."""
    for found in _IN_SENTENCE.finditer(_FENCED.sub("", page.read_text())):
        if not _NAME_ALONE.fullmatch(found["line"]) and not found["line"].endswith("..."):
            yield found["line"]


def difference(expected: tuple[str, ...], printed: str, root: Path) -> str:
    """The first line that the page promises and the command did not print in its place; "" when all fits."""
    actual = [_plain(line) for line in _unwrapped(printed.replace(str(root), "")) if line.strip()]
    wanted = [_plain(line) for line in _unwrapped("\n".join(expected)) if line.strip()]
    position, may_skip = 0, False
    for line in wanted:
        if line == ELISION:
            may_skip = True
            continue
        places = range(position, len(actual) if may_skip else min(position + 1, len(actual)))
        place = next((each for each in places if actual[each] == line), None)
        if place is None:
            return f"promised: {line}\nprinted:\n" + "\n".join(actual[position:])
        position, may_skip = place + 1, False
    if position < len(actual) and not may_skip:
        return "not on the page: " + actual[position]
    return ""


def copied_words(expected: tuple[str, ...], printed: str) -> dict[str, str]:
    """The words with numbers that a page shows, and what was really printed in their places."""
    actual = iter(_unwrapped(printed))
    found: dict[str, str] = {}
    for line in _unwrapped("\n".join(expected)):
        if not line.strip() or line.strip() == ELISION:
            continue
        words, real = line.split(), next((each.split() for each in actual if _plain(each) == _plain(line)), [])
        if len(words) == len(real):
            found |= {
                word.strip(_AROUND): each.strip(_AROUND) for word, each in zip(words, real, strict=True) if word != each
            }
    return found


def _calls(text: str) -> Iterator[Call]:
    line, host, expected = "", "", list[str]()
    for each in text.splitlines():
        if prompt := PROMPT.match(each):
            if line:
                yield Call(line, tuple(expected), host)
            line, host, expected = each[prompt.end() :], prompt["host"] or "", []
        else:
            expected.append(each)
    if line:
        yield Call(line, tuple(expected), host)


def _unwrapped(text: str) -> list[str]:
    """The lines of `text`. Where doctor breaks a line depends on the length of paths and numbers, so it does not count."""
    text = _LINK.sub("", text)  # a link of the chain is a line of its own
    return _WRAPPED.sub(lambda found: " ".join(found[0].split()), text).splitlines()


def _is_path(word: str) -> bool:
    """Whether a word is a path of the host; keys of etcd are none."""
    return word.startswith("/") and not word.startswith("/registry")


def _plain(line: str) -> str:
    line = re.sub(
        r"(?<= \d\d:\d\d):\d\d\b", "", line
    )  # the backups of a scene may share a minute, and then show seconds
    words = _DATES.sub("1", " ".join(line.split()))
    return words if words == ELISION else _UNITS.sub("# B", re.sub(r"#(\.#)?", "#", _NUMBERS.sub("#", words)))
