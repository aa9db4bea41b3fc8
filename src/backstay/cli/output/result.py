"""Prints a command's result in the selected output format."""

import sys
from collections.abc import Callable, Iterable

import click

from backstay.cli import invocation
from backstay.cli.options.shared import Format
from backstay.cli.output.line_wrap import fitted, from_here
from backstay.cli.output.terminal import coloured, escape, terminal_text, wants_colours
lazy from backstay.cli.output.json_yaml import json_text, yaml_text


def show(value: object, output: Format, table: Callable[[], str]) -> None:
    """Print `value` as JSON or YAML, or print the text returned by `table`."""
    if output is Format.JSON:
        text = json_text(value, pretty=sys.stdout.isatty())
    elif output is Format.YAML:
        text = yaml_text(value)
    else:
        show_text(table)
        return
    if text:
        click.echo(terminal_text(text))


def show_each(values: Iterable[object], output: Format) -> None:
    """Print a list as JSON or YAML one element at a time, because a long list may not fit in memory."""
    pretty = sys.stdout.isatty()
    begin, between, end = ("[\n  ", ",\n  ", "\n]") if pretty else ("[", ",", "]")
    if output is Format.YAML:
        begin, between, end = "", "\n", ""
    is_empty = True
    for value in values:
        text = yaml_text([value]) if output is Format.YAML else json_text(value, pretty=pretty).replace("\n", "\n  ")
        click.echo((begin if is_empty else between) + terminal_text(text), nl=False)
        is_empty = False
    if is_empty:
        show([], output, lambda: "")
    else:
        click.echo(end)


def show_text(draw: Callable[[], str], *, err: bool = False) -> None:
    """Print the text returned by `draw`, wrapped and coloured if the output is a terminal.

    Set `err` to write to stderr instead, for text that is not part of the result, such as a plan.
    """
    stream = sys.stderr if err else sys.stdout
    with fitted(stream, invocation.current().environment):
        text = escape(from_here(draw()))
    if text:
        click.echo(coloured(text) if wants_colours(stream) else text, err=err)
