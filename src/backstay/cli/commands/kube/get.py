"""The `backstay kube get` command, which prints objects from any source in kubectl's formats.

The command has three stages:

* Determine which objects the arguments refer to (`resource_arguments.ask`).
* Read the objects and apply the selectors (`_Reading`).
* Print the objects as they are read (`output`).
"""

import itertools
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

import click

from backstay import errors
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.commands.kube.output import Output, printing_options
from backstay.cli.commands.kube.progress import watched
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.terminal import Printed
from backstay.errors.suggest import advice
from backstay.kube.resource_arguments import ObjectRequest, Question, ask, report_none_found
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.printers.field_selectors import read_field_selector
lazy from backstay.kube.printers.label_selectors import read_label_selector
lazy from backstay.kube.printers.selectors import Selectors
lazy from backstay.kube.redaction import redact
lazy from backstay.kube.resources import Resource
lazy from backstay.kube.values import PROBLEMS, KubernetesObject
lazy from backstay.resolve.point_in_time import period_of_opened

_WARNINGS = 3


@dataclass(frozen=True, slots=True)
class Choice:
    """The command-line options that select objects. `namespace` is None if the user did not specify one."""

    namespace: str | None
    everywhere: bool
    selectors: Selectors
    show_secrets: bool

    @property
    def has_selector(self) -> bool:
        """Whether a label or field selector was specified."""
        return not self.selectors.is_empty

    def shown(self, obj: KubernetesObject) -> KubernetesObject | None:
        """Return the object, redacted unless --show-secrets is set, or None if it does not match the selectors."""
        shown = obj if self.show_secrets else redact(obj)
        return shown if self.selectors.fit(shown) else None


def choice_options(function: CommandBody) -> CommandBody:
    """Add the object selection options to a command, which receives them as its `choice` argument."""
    parameters = [
        click.Option(["--namespace", "-n"], help="The namespace to read from. Default: `default`."),
        click.Option(["--all-namespaces", "-A", "everywhere"], is_flag=True, help="List objects across all namespaces."),
        click.Option(["--selector", "-l"], default="", metavar="LABELS",
                     help="Filter by label selector, for example `app=web,tier in (a,b),!old`."),
        click.Option(["--field-selector"], default="", metavar="FIELDS",
                     help="Filter by field selector, for example status.phase=Running."),
        click.Option(["--show-secrets"], is_flag=True, help="Show Secret values."),
    ]  # fmt: skip
    return attach(function, parameters, Family("choice", _choice))


def _choice(
    *, namespace: str | None, everywhere: bool, selector: str, field_selector: str, show_secrets: bool
) -> Choice:
    try:
        labels, fields = read_label_selector(selector), read_field_selector(field_selector)
    except errors.FormatError as problem:
        raise errors.Usage(problem.what, why=problem.why) from problem
    return Choice(namespace, everywhere, Selectors(labels, fields), show_secrets)


@own_command(
    examples="""
    backstay kube get backup.db pods -n production
    backstay kube get backup.db deploy,svc -A -l app=web -o wide
    backstay kube get backup.db all -n production
    backstay kube get backup.db deployment web -o yaml
    backstay kube get backup.db deployment web -o writers    # the writer of each line
    backstay kube get /mnt/backups configmap/app-config --at before-upgrade --identity operator.key
    backstay kube get live pods -o jsonpath='{.items[*].metadata.name}'
    backstay kube get backup.db /registry/services/default/web
    """,
    prints=False,
)
@kube_options
@choice_options
@printing_options
@click.option("--limit", type=click.IntRange(min=1), help="Stop after this many objects.")
@source_argument(before_type=True)
@click.argument("words", nargs=-1, metavar="TYPE [NAME]... | TYPE/NAME... | KEY...")
def command(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    kube: KubeSettings,
    choice: Choice,
    output: Output,
    limit: int | None,
) -> int | None:
    """Display objects in SOURCE, like `kubectl get`.

    Specify TYPE as you would for kubectl: pods, po, deployments.apps, all, or a comma-separated list. KEY is an etcd key;
    short forms such as /registry/services/default/web (without `specs/`) are also accepted. Secret values are hidden unless
    you add --show-secrets.

    To view the raw bytes of a key, use `backstay get`.
    """
    selects_fields = output.form.names_fields or output.listing.order is not None or bool(choice.selectors.fields.terms)
    is_any_field_needed = selects_fields or output.form.name == "writers"
    kube = replace(kube, with_managed_fields=output.managed_fields or is_any_field_needed)
    # Suppress the progress display on a terminal if objects are printed incrementally.
    reporting = replace(call.reporting, quiet=True) if output.comes_in_parts and sys.stdout.isatty() else call.reporting
    has_values = not output.form.is_table and output.form.name != "name"
    with (
        HiddenSecrets(call.reporting, show_secrets=choice.show_secrets or not has_values) as secrets,
        kube.open(source, call.reporting) as objects,
        Printed() as printed,
    ):
        question = ask(words, objects, namespace=choice.namespace, everywhere=choice.everywhere)
        reading = _Reading(question, objects, choice, reporting, limit, secrets)
        groups = list(reading.groups())
        for part in output.text(groups, objects, question):
            printed.write(part)
        if not reading.missing and not reading.count and (output.form.is_table or output.form.name == "name"):
            resources = [resource for resource, _ in groups if resource is not None]
            report_none_found(question, resources, objects, call.reporting, is_chosen=choice.has_selector)
            if period := period_of_opened(objects, call.now()):
                call.reporting.note(period)
    if reading.as_stored:
        count, why = reading.as_stored, reading.why_as_stored
        call.reporting.warn(
            f"some objects could not be converted and are shown in their stored API version ({count} in total); for "
            f"example, {why}",
            code="not-converted",
            count=count,
        )
    if reading.missing:
        raise reading.missing[0]
    if reading.unreadable:
        count, why = reading.unreadable, reading.why_unreadable
        call.reporting.warn(
            f"some objects could not be decoded, so only their names are shown ({count} in total); first error: {why}",
            count=count,
        )
        return _WARNINGS
    return None


class _Reading:
    """Reads objects lazily as they are printed, and tracks those that are missing or cannot be decoded."""

    def __init__(
        self,
        question: Question,
        objects: Objects,
        choice: Choice,
        reporting: Reporting,
        limit: int | None,
        secrets: HiddenSecrets,
    ) -> None:
        self._question, self._objects, self._choice, self._reporting = question, objects, choice, reporting
        self._limit, self._secrets = limit, secrets
        self.missing: list[errors.BackstayError] = []
        self.unreadable = 0
        self.why_unreadable = ""
        """The reason why the first unreadable object could not be decoded."""
        self.as_stored = 0
        self.why_as_stored = ""
        """The name of the first object that could not be converted from its stored API version, and the reason."""
        self.count = 0
        """The number of objects printed so far."""

    def groups(self) -> Iterator[tuple[Resource | None, Iterable[KubernetesObject]]]:
        """Yield each resource type with an iterable of its objects. Consecutive requests for the same type form one group."""
        for resource, requests in itertools.groupby(self._question.requests, lambda asked: asked.resource):
            if resource is not None:
                yield resource, itertools.chain.from_iterable(map(self._found, tuple(requests)))
                continue
            for request in requests:
                found = list(self._found(request))
                yield _resource(found, self._objects), found

    def _found(self, request: ObjectRequest) -> Iterator[KubernetesObject]:
        if self.count == self._limit:
            return
        for obj in watched(self._there(request), self._reporting, "read"):
            if obj.json is None:
                self.unreadable += 1
                if not self.why_unreadable and obj.problem is not None:
                    self.why_unreadable = f"{PROBLEMS[obj.problem.code]} ({obj.problem.text})"
                _refuse_single(self._question, obj)
            if (shown := self._choice.shown(obj)) is not None:
                self.count += 1
                self._secrets.count(shown)
                if obj.problem is not None and obj.problem.code == "not-converted":
                    self.as_stored += 1
                    self.why_as_stored = self.why_as_stored or f"{obj.identity}: {obj.problem.text}"
                yield shown
            if self.count == self._limit:
                return

    def _there(self, request: ObjectRequest) -> Iterator[KubernetesObject]:
        """Yield the objects that match a request. If the user requested several objects and one is missing, record the
        error instead of raising it so that the others are still shown.
        """
        try:
            yield from self._question.found(request, self._objects)
        except errors.ObjectNotFound as problem:
            if self._question.is_single:
                raise
            self.missing.append(problem)


def _refuse_single(question: Question, obj: KubernetesObject) -> None:
    if question.is_single:
        why = str(obj.problem) if obj.problem is not None else obj.text
        is_closed = bool(obj.encrypted)
        raise errors.ObjectUnreadable(
            f"{obj.identity} cannot be decoded",
            why=why,
            next_step=""
            if is_closed
            else advice(
                "use `backstay kube history SOURCE TYPE NAME` to view older revisions, or `backstay get SOURCE KEY "
                "--show-secrets` to view the raw bytes"
            ),
        )


def _resource(found: list[KubernetesObject], objects: Objects) -> Resource | None:
    """Return the resource type of an object that was specified by its etcd key."""
    return objects.resources.find(found[0].identity.group_resource) if found else None
