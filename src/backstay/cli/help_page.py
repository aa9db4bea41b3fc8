"""The help of a command. `--help` fits 50 lines of 80 columns, and `--help-all` has everything.

Both begin with the examples. The short page has as many options as fit: first those of the examples, then the command's own.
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
    """What a page shows of a command."""

    paragraphs: Sequence[str]
    examples: Sequence[str]
    options: Sequence[click.Option]


def write_short_help(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the page for --help. Its content is the same on terminals of every width."""
    whole = _whole(ctx)
    # The last paragraph of a command that has a look-alike names that other command.
    pointers = [last for last in whole.paragraphs[1:][-1:] if "\n" not in last and "`backstay " in last]
    part = _Part([*whole.paragraphs[:1], *pointers], _first_examples(whole.examples), [])
    for option in _usual_options(whole):
        if _fits(ctx, longer := part._replace(options=[*part.options, option])):
            part = longer
    if _fits(ctx, longer := part._replace(paragraphs=whole.paragraphs)):
        part = longer
    _write_short(ctx, part, formatter)


def write_full_help(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the page for --help-all."""
    whole = _whole(ctx)
    _write_beginning(ctx, whole, formatter)
    _write_paragraphs(whole.paragraphs[1:], formatter)
    write_options(whole.options, ctx, formatter)


def write_options(parameters: Sequence[click.Parameter], ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Write the visible options below the headings of their sections."""
    sections: dict[str, list[tuple[str, str]]] = {}
    for parameter in parameters:
        record = parameter.get_help_record(ctx)
        if record is not None and isinstance(parameter, click.Option):
            sections.setdefault(_section(parameter), []).append(record)
    for title in sorted(sections, key=lambda title: title != DEFAULT_SECTION):
        with formatter.section(title):
            formatter.write_dl(sections[title])


def write_footer(ctx: click.Context, formatter: click.HelpFormatter) -> None:
    """Say how to see what a short page leaves out."""
    formatter.write(f"\nFor all options and details: {ctx.command_path} --help-all\n")


def _whole(ctx: click.Context) -> _Part:
    command = ctx.command
    options = [option for option in command.get_params(ctx) if isinstance(option, click.Option) and not option.hidden]
    return _Part(inspect.cleandoc(command.help or "").split("\n\n"), (command.epilog or "").splitlines()[1:], options)


def _section(option: click.Option) -> str:
    return getattr(option, "section", DEFAULT_SECTION)


def _screen_lines(lines: Sequence[str]) -> int:
    """Examples are never wrapped, because people copy them. So a long one takes two lines of the terminal."""
    return sum(max(1, ceil(len(line) / _COLUMNS)) for line in lines)


def _first_examples(lines: Sequence[str]) -> Sequence[str]:
    """The first lines that fit. An example is not separated from its comment, and a continued line not from its end."""
    ends = [
        count for count, line in enumerate(lines, 1) if not line.lstrip().startswith("#") and not line.endswith("\\")
    ]
    return lines[: max((end for end in ends if _screen_lines(lines[:end]) <= _MOST_EXAMPLE_LINES), default=0)]


def _usual_options(whole: _Part) -> list[click.Option]:
    """The options for the short page, the most important first."""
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
    formatter = click.HelpFormatter(width=_COLUMNS - 2)  # click leaves two columns free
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
    """The first sentence of an option's help, with the default and with click's remarks in brackets."""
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
