"""Renders the Jinja templates in `files/`. Output is escaped automatically, and undefined variables raise an error."""

import functools
from collections.abc import Sequence
from importlib.resources import files
from typing import Any

import jinja2
from markupsafe import Markup

from backstay.console import text_format
from backstay.console.charts import percent
from backstay.console.urls import address
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import Command, quoted
from backstay.text.values import size_text


def static(name: str) -> str:
    """Return the contents of a file in `files/` as text."""
    return files("backstay.console").joinpath("files", name).read_text()


def filled(template: str, values: dict[str, Any]) -> bytes:
    """Render a template with the given variables and return it as UTF-8."""
    return _environment().get_template(template).render(values).encode("utf-8", "replace")


def compile_templates() -> None:
    """Compile all templates in advance so that requests do not have to wait for compilation."""
    for path in files("backstay.console").joinpath("files").iterdir():
        if path.name.endswith(".html"):
            _environment().get_template(path.name)


def command_text(words: Sequence[str]) -> str:
    """Format a command with shell quoting so that it can be pasted into a terminal."""
    return " ".join(word if isinstance(word, Command) else quoted(word) for word in (*current_shell().launcher, *words))


def _style() -> Markup:
    """Return the style sheet for inlining into a page that is saved as a single file."""
    return Markup(static("console.css"))


@functools.cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.FunctionLoader(static),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=text_format.visible,
        lstrip_blocks=True,
    )
    environment.globals |= {"address": address, "command_text": command_text, "style": _style}
    environment.filters |= {
        "number": text_format.number, "size": size_text, "moment": text_format.moment, "full_moment": text_format.full_moment,
        "ago": text_format.ago, "exact": text_format.exact,
        "day": text_format.day, "span": text_format.span, "stamp": text_format.stamp, "counted": text_format.counted,
        "share": percent,
        "path": lambda target: target.partition("?")[0],
    }  # fmt: skip
    return environment
