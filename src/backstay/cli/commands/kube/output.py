"""Prints the objects for `kube get` as a kubectl-style table or in the -o format, sorted according to --sort-by.

A command decorated with `@printing_options` receives an `Output` and prints the chunks returned by `Output.text`.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime

import click

from backstay import errors
from backstay.cli.commands.kube.external_sort import Listing, SortKey
from backstay.cli.commands.kube.output_formats import Form, form_option, text_of
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import given_time
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.printers.column_selection import section_of
lazy from backstay.kube.printers.columns import Context
lazy from backstay.kube.printers.sort_by import sorting_key
lazy from backstay.kube.printers.tables import Options, drawn
lazy from backstay.kube.resource_arguments import Question
lazy from backstay.kube.resources import Resource
lazy from backstay.kube.values import JsonObject, KubernetesObject
lazy from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.runtime.clock import SystemClock

type Group = tuple[Resource | None, Iterable[KubernetesObject]]
"""A resource type and its objects. The type is None if the object was specified by its etcd key and its type is unknown."""


@dataclass(frozen=True, slots=True)
class Output:
    """The output options of `kube get`. Object ages are calculated relative to `now`."""

    form: Form
    listing: Listing
    now: datetime
    headers: bool
    managed_fields: bool
    show_kind: bool
    show_labels: bool
    label_columns: tuple[str, ...]

    @property
    def comes_in_parts(self) -> bool:
        """Whether objects are printed incrementally as they are read."""
        return self.form.comes_in_parts and self.listing.order is None

    def text(self, groups: Sequence[Group], objects: Objects, question: Question) -> Iterable[str]:
        """Return the output for all groups in chunks. Iterating raises `Usage` if the template cannot be applied."""
        if self.form.is_table:
            return self._table(groups, objects, question)
        every = itertools.chain.from_iterable(found for _, found in groups)
        return text_of(
            self.form,
            every,
            self.listing,
            is_single=question.is_single,
            headers=self.headers,
            managed=self.managed_fields,
        )

    def _table(self, groups: Sequence[Group], objects: Objects, question: Question) -> Iterable[str]:
        kinds = {resource.group_resource for resource, _ in groups if resource is not None}
        options = Options(
            self.form.is_wide,
            self.show_labels,
            self.label_columns,
            question.namespace is None,
            self.show_kind or len(kinds) > 1,
            self.headers,
        )
        sections = (section_of(resource, found, objects, is_single=question.is_single) for resource, found in groups)
        return drawn(sections, options, Context(self.now), self.listing.rows)


def printing_options(function: CommandBody) -> CommandBody:
    """Add -o and the table options to a command, which receives them as its `output` argument. `@kube_options` must be
    placed above this decorator.
    """
    parameters = [
        click.Option(["--sort-by"], default="", metavar="PATH", help="Sort by the value at this JSONPath."),
        click.Option(["--show-labels"], is_flag=True, help="Show all labels in the last column of tables."),
        click.Option(["--label-columns", "-L"], multiple=True, metavar="LABEL", help="Show this label in a separate column."),
        click.Option(["--show-kind"], is_flag=True, help="Show the kind before each name in tables."),
        click.Option(["--no-headers"], is_flag=True, help="Do not print table headers."),
        click.Option(["--show-managed-fields"], is_flag=True, help="Keep metadata.managedFields in YAML and JSON."),
        click.Option(["--age-at"], metavar="TIME",
                     help="Calculate ages relative to this time instead of the current time, for example "
                     "2026-11-25T18:30:00Z."),
    ]  # fmt: skip
    return form_option(attach(function, parameters, Family("output", _output)))


def _output(
    *,
    form: Form,
    kube: KubeSettings,
    sort_by: str,
    show_labels: bool,
    label_columns: tuple[str, ...],
    show_kind: bool,
    no_headers: bool,
    show_managed_fields: bool,
    age_at: str | None,
) -> Output:
    return Output(
        form,
        Listing(_order(sort_by), kube.sources.access.scratch),
        SystemClock().now() if age_at is None else given_time(age_at, "--age-at"),
        not no_headers,
        show_managed_fields,
        show_kind,
        show_labels,
        tuple(part for column in label_columns for part in column.split(",")),
    )


def _order(path: str) -> Callable[[JsonObject], SortKey] | None:
    """Return the sort key function for --sort-by, or None to keep the objects in the order in which they are read."""
    if not path:
        return None

    @contextmanager
    def explained() -> Iterator[None]:
        try:
            yield
        except errors.FormatError as problem:
            raise errors.Usage(problem.what, where="--sort-by", why=problem.why) from problem

    def sort_key(item: JsonObject) -> SortKey:
        with explained():
            return key(item)

    with explained():
        key = sorting_key(path)
    return sort_key
