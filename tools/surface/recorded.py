"""The surface that was recorded from each released commit, apart from our own list: `shared/released` beside the project.

It has a JSON file for each commit, and the script `surface.py` that wrote them. Our list is made by our own code, so it could
lack a name from the start. These files cannot.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping
from inspect import Parameter, Signature
from pathlib import Path
from typing import Any

from tools.surface import call_forms
from tools.surface.today import Part

DIRECTORY = Path(__file__).resolve().parents[3] / "shared" / "released"


def surface_of(path: Path) -> dict[str, Part]:
    """What the commit of the JSON file at `path` offered."""
    return _surface(json.loads(path.read_text(encoding="utf-8")))


def surface_today(path: Path) -> dict[str, Part]:
    """What the script finds today, when it looks for the names in the JSON file at `path`."""
    command = [sys.executable, str(DIRECTORY / "surface.py"), str(path)]
    return _surface(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout))


def _surface(document: Mapping[str, Any]) -> dict[str, Part]:
    """The document in the forms of our list."""
    return {
        "shared options": {},
        "commands": {
            command: " ".join(_word(name, how) for name, how in parameters.items())
            for command, parameters in document["commands"].items()
        },
        "codes": dict.fromkeys(document["codes"], ""),
        "python": {
            path: form
            for package, names in document["python"].items()
            for name, how in names.items()
            for path, form in _forms(f"{package}.{name}", how)
        },
        "importable": {
            f"{package}.{name}": call_forms.VALUE for package, names in document["importable"].items() for name in names
        },
    }


def _word(name: str, how: Mapping[str, Any]) -> str:
    """An argument or an option, as `command_forms` writes it."""
    if "nargs" in how:
        return f"{name}{'...' * (how['nargs'] < 0)}{'?' * (not how['required'])}"
    return name if how["takes"] == "nothing" else f"{name}={'|'.join(how['choices'] or ())}"


def _forms(path: str, how: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """A Python name and its members, as `call_forms` writes them."""
    yield path, _call_form(how.get("class", how.get("function")))
    for name, parameters in how.get("members", {}).items():
        yield f"{path}.{name}", _call_form(parameters)


def _call_form(parameters: list[tuple[str, str, bool]] | str | None) -> str:
    if not isinstance(parameters, list):
        return call_forms.VALUE
    bare = [
        Parameter(name, getattr(Parameter, kind), default=... if has_default else Parameter.empty)
        for name, kind, has_default in parameters
    ]
    return call_forms.written(Signature(bare))
