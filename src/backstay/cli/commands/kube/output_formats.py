"""The output formats of `kube get`: tables, YAML, JSON, names, JSONPath templates and custom columns. For example:

-o wide | yaml | json | name | writers
-o jsonpath='{.items[*].metadata.name}' | jsonpath-as-json=...
-o custom-columns=NAME:.metadata.name
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import OUTPUT, collecting, given_flags
from backstay.errors import FormatError
from backstay.errors.suggest import advice
lazy from backstay.cli.commands.kube.external_sort import Listing
lazy from backstay.cli.output.tables import printable
lazy from backstay.kube.history.managed_fields import line_writers
lazy from backstay.kube.printers.custom_columns import draw_custom_columns, read_custom_columns
lazy from backstay.kube.printers.json_text import json_of
lazy from backstay.kube.printers.jsonpath import print_listed, read_template
lazy from backstay.kube.printers.objects import as_list, list_in_parts, without_managed_fields
lazy from backstay.kube.printers.tabwriter import one_line
lazy from backstay.kube.printers.yaml_text import yaml_of
lazy from backstay.kube.values import JsonObject, KubernetesObject

TABLES = ("table", "wide")
PLAIN = ("json", "yaml", "name", "writers")
TEMPLATES = ("jsonpath", "jsonpath-as-json")
WITH_ARGUMENT = (*TEMPLATES, "custom-columns")
METAVAR = "table|wide|yaml|json|name|writers|jsonpath=...|custom-columns=..."


class Form(NamedTuple):
    """An output format, with its template or column specification if it has one."""

    name: str
    argument: str = ""

    @property
    def is_table(self) -> bool:
        """Whether the format is `table` or `wide`."""
        return self.name in TABLES

    @property
    def is_wide(self) -> bool:
        """Whether the format is `wide`, which shows all table columns."""
        return self.name == "wide"

    @property
    def comes_in_parts(self) -> bool:
        """Whether this format can print objects incrementally as they are read."""
        return self.name in PLAIN

    @property
    def names_fields(self) -> bool:
        """Whether the user selects the fields to print, using a JSONPath template or custom columns."""
        return self.name in WITH_ARGUMENT


def read_form(text: str) -> Form:
    """Parse the value of -o. Raise `Usage` if it is invalid."""
    name, equals, argument = text.partition("=")
    if name in WITH_ARGUMENT:
        if not argument:
            raise errors.Usage(
                f"-o {name} requires a template",
                next_step=f"specify the template after an equals sign: -o {name}=TEMPLATE",
            )
        return Form(name, argument)
    if name not in (*TABLES, *PLAIN) or equals:
        known = ", ".join((*TABLES, *PLAIN, *(f"{form}=..." for form in WITH_ARGUMENT)))
        raise errors.Usage(f"unknown output format {text!r}", next_step=f"choose {known}")
    return Form(name)


def form_option(function: CommandBody) -> CommandBody:
    """Add an -o option for kubectl-style output formats. The command receives it as its `form` argument."""
    shown = collecting(
        ["--output", "-o", "output"],
        "output",
        section=OUTPUT,
        metavar=METAVAR,
        help="The output format. Default: table.",
    )
    synonym = collecting(["--write-out", "-w", "output_synonym"], "output", hidden=True)
    return attach(function, [shown, synonym], Family("form", _given_form))


def _given_form() -> Form:
    """Return the output format from -o, falling back to BACKSTAY_OUTPUT. -o may appear before or after the command name."""
    given = given_flags(click.get_current_context()).get("output", ())
    return read_form(given[-1] if given else invocation.current().environment.get("BACKSTAY_OUTPUT") or "table")


def text_of(
    form: Form,
    every: Iterable[KubernetesObject],
    listing: Listing,
    *,
    is_single: bool,
    headers: bool,
    managed: bool,
) -> Iterable[str]:
    """Render objects in any format other than a table, sorted by `listing`. Trailing newlines match kubectl's output.

    Objects are normally streamed, but sorting and some JSONPath templates need the whole list. If the template is
    invalid, iterating over the result raises `Usage`.
    """
    if form.name == "name":
        return listing.texts((obj.json, one_line(f"{_kind(obj)}/{obj.identity.name}") + "\n") for obj in every)
    # Omit objects that could not be decoded, because `kubectl apply` would create them as empty objects.
    items: Iterable[JsonObject] = (obj.json for obj in every if obj.json is not None)
    if form.name in ("json", "yaml") and not managed:
        items = map(without_managed_fields, items)
    if form.name != "custom-columns":
        items = listing.items(items)
    return _printed(form, items, listing, is_single=is_single, headers=headers)


def _kind(obj: KubernetesObject) -> str:
    identity = obj.identity
    kind = (identity.kind or identity.resource).lower()
    return f"{kind}.{identity.group}" if identity.group else kind


def _printed(
    form: Form, items: Iterable[JsonObject], listing: Listing, *, is_single: bool, headers: bool
) -> Iterator[str]:
    try:
        yield from _written(form, items, listing, is_single=is_single, headers=headers)
    except FormatError as problem:
        raise errors.Usage(problem.what, where=f"-o {form.name}", why=problem.why) from problem
    except RecursionError as problem:
        raise errors.Usage(
            "an object is nested too deeply for this format",
            where=f"-o {form.name}",
            next_step=advice("use `backstay get SOURCE KEY --show-secrets` to view the object's raw bytes"),
        ) from problem


def _written(
    form: Form, items: Iterable[JsonObject], listing: Listing, *, is_single: bool, headers: bool
) -> Iterator[str]:
    if form.name == "custom-columns":
        columns = read_custom_columns(form.argument)
        yield from draw_custom_columns(columns, items, headers=headers, arrange=listing.rows)
    elif form.name in TEMPLATES:
        template, as_json = read_template(_unquoted(form.argument)), form.name != "jsonpath"
        parts = None if is_single else print_listed(template, items, listing.numbered, as_json=as_json)
        if parts is not None:
            yield from parts
            return
        every = list(items)
        whole = every[0] if is_single and every else as_list(every)
        yield template.print_json(whole) if as_json else template.print(whole)
    elif form.name == "writers":
        for item in items:
            yield _with_writers(item)
    else:
        if form.name == "json":
            write = json_of
            between, end = ",\n", "\n"
        else:
            write = yaml_of
            between, end = "\n", ""
        one = next(iter(items), None) if is_single else None
        yield from (write(one),) if one is not None else list_in_parts(items, write, between)
        yield end


def _with_writers(item: JsonObject) -> str:
    """Return the object's YAML with each line prefixed by the field manager that wrote it."""
    text = yaml_of(without_managed_fields(item))
    writers = list(map(printable, line_writers(text, item)))
    width = max(map(len, writers), default=0)
    lines = zip(writers, text.splitlines(), strict=True)
    return "".join(f"{writer:<{width}} | {line}\n" for writer, line in lines) + "\n"


def _unquoted(template: str) -> str:
    """Strip single quotes around a template if the shell has not removed them."""
    if len(template) > 1 and template[0] == template[-1] == "'":
        template = template[1:-1]
    return template
