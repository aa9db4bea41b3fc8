"""Man pages out of the reference pages, which say what `--help` says: `python tools/manpages.py [DIRECTORY]`.

The packages have a page for each command. The wheel has them all in one, because pipx lists every page that it installs.
Standard library only, for `hatch_build.py` has nothing else. The pages carry no date: the same source gives the same bytes.
A page is complete: the options that the reference explains once stand in the page of every command that takes them.

    docs/reference/commands.md   ## backstay run       text, usage, tables of options, examples   ->  backstay-run.1
    docs/reference/ctl.md        ## backstay ctl get   the same; what all of them take            ->  backstay-ctl.1
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
REFERENCE = ("docs/reference/commands.md", "docs/reference/ctl.md")
SHARED = "Shared options"
COMMON = "Common options"
_ALSO = re.compile(r"^Also takes the common options: .*$", re.MULTILINE)
_LINK = re.compile(r"\(#([a-z-]+)\)")
_GROUP = re.compile(r"^### ([^\n]+)\n\n(.*?)(?=^### |\Z)", re.MULTILINE | re.DOTALL)
_SECTION = re.compile(r"^## ([^\n]+)\n(.*?)(?=^## |\Z)", re.MULTILINE | re.DOTALL)
_SENTENCE = re.compile(r"[.:;](?=\s|$)")
_ROW = re.compile(r"^\| (.*?[^\\]) \|(?: (.*?) )?\|$")


def _sections(root: Path) -> dict[str, str]:
    """The text of each command in the reference, with the options that it shares with others."""
    texts = {name: text for page in REFERENCE for name, text in _SECTION.findall((root / page).read_text())}
    texts["backstay ctl"] += texts.pop(SHARED)
    groups = {name.lower().replace(" ", "-"): table.strip("\n") for name, table in _GROUP.findall(texts.pop(COMMON))}

    def tables(line: re.Match[str]) -> str:
        return "\n\n".join(groups[name] for name in _LINK.findall(line[0]))

    return {name: _ALSO.sub(tables, text) for name, text in texts.items()}


def write_single_page(directory: Path, *, root: Path = ROOT) -> Path:
    """Write `backstay.1` with a section for every command."""
    texts = _sections(root)
    lines = list(page("backstay", texts.pop("backstay"), []))
    for command, text in texts.items():
        _title, _name, *parts = page(command, text, [])
        lines += [f".SH {escaped(command)}", *(re.sub(r"^\.SH", ".SS", part) for part in parts)]
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / "backstay.1"
    path.write_text("\n".join(lines) + "\n")
    return path


def write_pages(directory: Path, *, root: Path = ROOT) -> list[Path]:
    """Write a page for every command of the reference; the files."""
    texts = _sections(root)
    directory.mkdir(parents=True, exist_ok=True)
    written = []
    for command, text in texts.items():
        path = directory / f"{command.replace(' ', '-')}.1"
        path.write_text("\n".join(page(command, text, list(texts))) + "\n")
        written.append(path)
    return written


def page(command: str, text: str, commands: list[str]) -> Iterator[str]:
    """The page of one command as troff; `text` is its section of the reference."""
    blocks = [block for block in re.split(r"\n\s*\n", text.strip("\n")) if block.strip()]
    prose = []
    while blocks and not blocks[0].startswith(("    ", "|")):
        prose.append(" ".join(blocks.pop(0).split()))
    name = command.replace(" ", "-")
    yield f'.TH "{name.upper()}" "1" "" "backstay" "backstay manual"'
    yield f".SH NAME\n{escaped(name)} \\- {escaped(_SENTENCE.split(prose[0])[0])}"
    usage, *examples = [block for block in blocks if block.startswith("    ")] or [f"    {command}"]
    yield f".SH SYNOPSIS\n{escaped(usage.strip())}"
    yield ".SH DESCRIPTION\n" + "\n.PP\n".join(map(escaped, prose))
    for table in blocks:
        if table.startswith("|"):
            yield from _options(table)
    for example in examples:
        lines = (line.removeprefix("    ") for line in example.splitlines())
        yield ".SH EXAMPLES\n.nf\n" + "\n".join(map(escaped, lines)) + "\n.fi"
    near = [each for each in commands if each.rpartition(" ")[0] == command or each == command.rpartition(" ")[0]]
    if near:
        yield ".SH SEE ALSO\n" + ", ".join(f"\\fB{escaped(each.replace(' ', '-'))}\\fR(1)" for each in near)


def escaped(text: str) -> str:
    """`text` for troff: dashes that can be copied, and no accidental requests."""
    text = text.replace("`", "").replace("\\|", "|").replace("\\", "\\e").replace("-", "\\-")
    return f"\\&{text}" if text.startswith((".", "'")) else text


def _options(table: str) -> Iterator[str]:
    heading, _, *rows = table.splitlines()
    yield f".SH {escaped(heading.strip('| ').upper())}"
    for row in rows:
        if found := _ROW.match(row):
            yield f".TP\n.B {escaped(found[1])}\n{escaped(found[2] or '')}"


if __name__ == "__main__":
    target = Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / "build" / "man"
    print(f"{len(write_pages(target))} man pages in {target}")
