"""Renders command help. `--help` fits in 50 lines of 80 columns, and `--help-all` shows everything.

Both pages show the examples near the top. The short page lists as many common options as fit, giving priority to
required options and those used in the examples.
"""

import inspect
import re
from collections.abc import Sequence
from math import ceil
from typing import NamedTuple

import click

from backstay.cli.grammar import DEFAULT_SECTION

MOST_LINES = 50
_COLUMNS = 80
_MOST_EXAMPLE_LINES = 16
_MOST_NAME_WIDTH = 26
_ALWAYS_USUAL = ("--dry-run", "--yes", "--at", "--output", "--write-out")
_USUAL_IF_ROOM = ("--endpoints", "--identity")
_OPTION = re.compile(r"(?<![\w-])--?\w[\w-]*")
_END_OF_SENTENCE = re.compile(r"(?<=[^.]\.) (?=[A-Z`-])")


class _Part(NamedTuple):
    """The paragraphs, examples and options to show on a help page."""

    paragraphs: Sequence[str]
    examples: Sequence[str]
    options: Sequence[click.Option]


def write_short_help(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the --help page. Its content does not depend on the terminal width."""
    whole = _whole(ctx)
    # Always include the last paragraph if it refers the user to a similar command.
    pointers = [last for last in whole.paragraphs[1:][-1:] if "\n" not in last and "`backstay " in last]
    part = _Part([*whole.paragraphs[:1], *pointers], _first_examples(whole.examples), [])
    for option in _usual_options(whole):
        if _fits(ctx, longer := part._replace(options=[*part.options, option])):
            part = longer
    if _fits(ctx, longer := part._replace(paragraphs=whole.paragraphs)):
        part = longer
    _write_short(ctx, part, formatter)


def write_full_help(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the --help-all page."""
    whole = _whole(ctx)
    _write_beginning(ctx, whole, formatter)
    _write_paragraphs(whole.paragraphs[1:], formatter)
    write_options(whole.options, ctx, formatter)


def write_options(parameters: Sequence[click.Parameter], ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the visible options, grouped by section."""
    sections: dict[str, list[tuple[str, str]]] = {}
    for parameter in parameters:
        record = parameter.get_help_record(ctx)
        if record is not None and isinstance(parameter, click.Option):
            sections.setdefault(_section(parameter), []).append(record)
    for title in sorted(sections, key=lambda title: title != DEFAULT_SECTION):
        with formatter.section(title):
            formatter.write_dl(sections[title])


def write_footer(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the footer that refers the user to --help-all."""
    formatter.write(f"\nFor all options and details: {ctx.command_path} --help-all\n")


def _whole(ctx: click.Context) -> _Part:
    command = ctx.command
    options = [option for option in command.get_params(ctx) if isinstance(option, click.Option) and not option.hidden]
    return _Part(inspect.cleandoc(command.help or "").split("\n\n"), (command.epilog or "").splitlines()[1:], options)


def _section(option: click.Option) -> str:
    return getattr(option, "section", DEFAULT_SECTION)


def _screen_lines(lines: Sequence[str]) -> int:
    """Count the terminal rows that `lines` occupy. Examples are not wrapped so that they can be copied, so a long one
    takes several rows.
    """
    return sum(max(1, ceil(len(line) / _COLUMNS)) for line in lines)


def _first_examples(lines: Sequence[str]) -> Sequence[str]:
    """Return the leading example lines that fit on the short page, without separating an example from its comment or
    continuation lines.
    """
    ends = [
        count for count, line in enumerate(lines, 1) if not line.lstrip().startswith("#") and not line.endswith("\\")
    ]
    return lines[: max((end for end in ends if _screen_lines(lines[:end]) <= _MOST_EXAMPLE_LINES), default=0)]


def _usual_options(whole: _Part) -> list[click.Option]:
    """Return the candidate options for the short help page, most important first."""
    shown, words = (_OPTION.findall(" ".join(lines)) for lines in (_first_examples(whole.examples), whole.examples))
    by_name = {name: option for option in whole.options for name in option.opts}
    ranked = [
        *(option for option in whole.options if option.required),
        *(by_name[name] for name in (*shown, *_ALWAYS_USUAL, *words) if name in by_name),
        *(option for option in whole.options if _section(option) == DEFAULT_SECTION and not option.is_eager),
        *(by_name[name] for name in _USUAL_IF_ROOM if name in by_name),
    ]
    return list(dict.fromkeys(ranked))


def _fits(ctx: click.Context, part: _Part) -> bool:
    formatter = click.HelpFormatter(width=_COLUMNS - 2)  # click leaves a margin of two columns.
    _write_short(ctx, part, formatter)
    return _screen_lines(formatter.getvalue().splitlines()) <= MOST_LINES


def _write_short(ctx: click.Context, part: _Part, formatter: click.HelpFormatter) -> None:
    _write_beginning(ctx, part, formatter)
    if records := [record for option in part.options if (record := option.get_help_record(ctx))]:
        with formatter.section("Common options"):
            formatter.write_dl([(names, _first_sentence(text)) for names, text in records], col_max=_MOST_NAME_WIDTH)
    _write_paragraphs(part.paragraphs[1:], formatter)
    write_footer(ctx, formatter)


def _first_sentence(text: str) -> str:
    """Shorten an option's help to its first sentence, keeping the default value and click's bracketed annotations."""
    text, bracket, remarks = text.partition("  [")
    first, *others = _END_OF_SENTENCE.split(text)
    return " ".join([first, *(other for other in others if other.startswith("Default"))]) + bracket + remarks


def _write_beginning(ctx: click.Context, part: _Part, formatter: click.HelpFormatter) -> None:
    ctx.command.format_usage(ctx, formatter)
    _write_paragraphs(part.paragraphs[:1], formatter)
    if part.examples:
        formatter.write("\nExamples:\n" + "".join(f"{line}\n" for line in part.examples))


def _write_paragraphs(paragraphs: Sequence[str], formatter: click.HelpFormatter) -> None:
    for paragraph in filter(None, paragraphs):
        formatter.write_paragraph()
        with formatter.indentation():
            formatter.write_text(paragraph)
