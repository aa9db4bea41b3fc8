"""The list of what was released, as a file, and its comparison with the product of today."""

import json
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path

from backstay.server.settings import FlagSupport
from tools.surface import call_forms, command_forms
from tools.surface.today import Part

FILE = Path(__file__).resolve().parents[2] / "tests" / "data" / "released.toml"
HEAD = """\
# What released versions of backstay have promised to programs, scripts and people: written by `python -m tools.surface --write`.
# Nothing here may vanish, want more or take less. A line is only ever taken out because it was wrong from the beginning.
"""
STANDINGS = [each.value for each in (FlagSupport.REFUSED, FlagSupport.ACCEPTED, FlagSupport.SUPPORTED)]
"""What may become of a flag of the server: each may turn into a later one."""


def read(path: Path = FILE) -> dict[str, Part]:
    """The list; empty before the first release."""
    return tomllib.loads(path.read_text()) if path.exists() else {}


def written(surface: Mapping[str, Part]) -> str:
    """The text of the file. Strings of JSON are strings of TOML."""
    lines = [HEAD]
    for part, forms in surface.items():
        lines += [
            f'["{part}"]',
            *(f"{json.dumps(name)} = {json.dumps(form)}" for name, form in sorted(forms.items())),
            "",
        ]
    return "\n".join(lines)


def broken(released: Mapping[str, Part], today: Mapping[str, Part]) -> Iterator[str]:
    """One line for everything that a user of the released versions would miss."""
    for part, forms in released.items():
        if part == "shared options":
            continue
        for name, form in forms.items():
            if name not in today[part]:
                yield f"{part}: {name} is gone"
                continue
            for problem in _missed(part, form, today[part][name], released["shared options"]):
                yield f"{part}: {name}: {problem}"


def _missed(part: str, released: str, today: str, shared: Part) -> Iterator[str]:
    if part == "commands":
        yield from command_forms.missed(command_forms.form(released, shared), command_forms.form(today, shared))
    elif part == "python":
        yield from call_forms.broken_calls(released, today)
    elif part == "server flags":
        if STANDINGS.index(today) < STANDINGS.index(released):
            yield f"was {released}, is {today}"
    elif today != released:
        yield f"was `{released}`, is `{today}`"
