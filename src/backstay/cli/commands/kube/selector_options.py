"""The options of `kube get` that select objects by namespace, labels and fields, and the option --show-secrets.

@choice_options                       -> choice: Choice
"""

from dataclasses import dataclass

lazy import click

from backstay import errors
from backstay.cli.options.option_groups import CommandBody, Family, attach
lazy from backstay.kube.printers.field_selectors import read_field_selector
lazy from backstay.kube.printers.label_selectors import read_label_selector
lazy from backstay.kube.printers.selectors import Selectors
lazy from backstay.kube.redaction import redact
lazy from backstay.kube.values import KubernetesObject


@dataclass(frozen=True, slots=True)
class Choice:
    """The given options. `namespace` is None if the user gave no namespace."""

    namespace: str | None
    everywhere: bool
    selectors: Selectors
    show_secrets: bool

    @property
    def has_selector(self) -> bool:
        """Whether objects are chosen by a label or a field."""
        return not self.selectors.is_empty

    def shown(self, obj: KubernetesObject) -> KubernetesObject | None:
        """The object as it may be shown; None if the selectors leave it out."""
        shown = obj if self.show_secrets else redact(obj)
        return shown if self.selectors.fit(shown) else None


def choice_options(function: CommandBody) -> CommandBody:
    """Add the options that choose objects; the function gets `choice`."""
    parameters = [
        click.Option(["--namespace", "-n"], help="The namespace. Default: `default`."),
        click.Option(["--all-namespaces", "-A", "everywhere"], is_flag=True, help="All namespaces."),
        click.Option(["--selector", "-l"], default="", metavar="LABELS",
                     help="Only objects with these labels: app=web,tier in (a,b),!old."),
        click.Option(["--field-selector"], default="", metavar="FIELDS",
                     help="Only objects with these fields: status.phase=Running."),
        click.Option(["--show-secrets"], is_flag=True, help="Show the values of Secrets too."),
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
