"""The `backstay kube diff` command, which compares a cluster's objects between two sources or revisions."""

import os
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from enum import Enum

import click

from backstay import errors
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.commands.kube.progress import awaited
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import begins_with_custom_type, is_type
from backstay.cli.options.sources import implied_source
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.terminal import wants_colours
from backstay.errors import ExitStatus
from backstay.kube.resource_arguments import compared, warn_if_absent
from backstay.resolve.default_repository import configured_repositories
from backstay.resolve.kube_settings import KubeSettings
from backstay.sources.open import LIVE
from backstay.text.values import Revision
lazy from backstay.cli.options.shared import Format
lazy from backstay.cli.output import object_changes as render
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.result import show_each
lazy from backstay.kube.compare import Change, ObjectChange
lazy from backstay.kube.compare.changes import changes
lazy from backstay.kube.compare.noise import STANDARD
lazy from backstay.kube.objects import Objects
lazy from backstay.resolve.recent_history import sources_of_cluster


class DiffFormat(Enum):
    """The output formats of `kube diff`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    PATCH = "patch"


@own_command(
    examples="""
    backstay kube diff --at yesterday -n production
    backstay kube diff monday.db tuesday.db
    backstay kube diff monday.db live -n production --ignore-noise
    backstay kube diff /mnt/backups@before-upgrade /mnt/backups@latest deployments services -o patch
    backstay kube diff backup.db --from 81234 --to 90120 --ignore-noise -o json
    backstay kube diff monday.db tuesday.db deployments/web -n production -o patch
    """,
    prints=False,
)
@kube_options
@click.option("--namespace", "-n", help="Include only objects in this namespace.")
@click.option(
    "--at-a",
    default=None,
    metavar="BACKUP",
    help="The backup to read if source A is a repository. If A is not a repository, specify a revision number instead.",
)
@click.option(
    "--at-b",
    default=None,
    metavar="BACKUP",
    help="The backup to read if source B is a repository. If B is not a repository, specify a revision number instead.",
)
@click.option(
    "--from", "first", type=click.IntRange(min=1), help="The older revision when comparing two revisions of A."
)
@click.option(
    "--to",
    "last",
    type=click.IntRange(min=1),
    help="The newer revision when comparing two revisions of A. Default: the latest.",
)
@click.option(
    "--ignore-noise",
    is_flag=True,
    help="Ignore frequently changing data, such as status, managedFields, events and heartbeats.",
)
@click.option(
    "--show-managed-fields",
    is_flag=True,
    help="Show changes to metadata.managedFields in table and patch output. JSON and YAML output always include "
    "these changes.",
)
@click.option("--show-secrets", is_flag=True, help="Show Secret values.")
@click.option("--exit-code", is_flag=True, help="Exit with status 1 if there are differences.")
@click.option(
    "--output", "-o", "output", type=click.Choice([form.value for form in DiffFormat]), default=DiffFormat.TABLE.value,
    show_default=True, help="The output format; `patch` is a unified diff of the YAML.",
)  # fmt: skip
@click.argument("words", metavar="[A [B]] [TYPE | TYPE/NAME]...", nargs=-1)
def diff(
    call: Call,
    *,
    words: tuple[str, ...],
    namespace: str | None,
    at_a: str | None,
    at_b: str | None,
    first: int | None,
    last: int | None,
    ignore_noise: bool,
    show_managed_fields: bool,
    show_secrets: bool,
    exit_code: bool,
    output: str,
    kube: KubeSettings,
) -> int | None:
    """Show which objects were created, deleted, changed or recreated between A and B, and which fields differ.

    If you have a backstay.toml and do not specify a source, the latest backup is compared with the running etcd. Use --at to
    compare from a different point in time.

    A and B can each be a snapshot file, a data directory, a repository or `live`. Use --from or --to to compare two revisions
    of a single source. Changes to Secrets are reported, but their values are hidden unless you add --show-secrets. The exit
    status is 3 if neither source contains any objects that match the specified types and namespace.

    To see what was deleted or changed in an incident, use `backstay kube lost`.
    """
    is_one = first is not None or last is not None
    if _lacks_source(words, kube):
        at = at_a or kube.sources.at or ("" if is_one else "latest")
        older, sources = implied_source(kube.sources, call.reporting, "A", at)
        kube = replace(kube, sources=sources_of_cluster(sources, older))
        words = (older, *words) if is_one else (older, LIVE, *words)
    if len(words) < (1 if is_one else 2):
        raise errors.Usage(
            "two sources are required for a comparison",
            next_step="add a second source, such as `live`, or compare two revisions of one source with --from REVISION",
        )
    types = words[1 if is_one else 2 :]
    form = DiffFormat(output)
    with (
        HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets,
        _both(words, kube, call.reporting, at_a, at_b, first, last) as (before, after),
    ):
        resources, names = compared(types, before, after, namespace)
        noise = STANDARD if ignore_noise else None
        found = changes(before, after, resources=resources, namespace=namespace, names=names, noise=noise)
        found = awaited(found, call.reporting, "comparing")
        hidden = (secrets.change(change, only_fields=form is not DiffFormat.PATCH) for change in found)
        counts = _print(hidden, form, show_managed_fields)
        if not counts and warn_if_absent((before, after), resources, namespace, call.reporting):
            return ExitStatus.WARNINGS
    return 1 if exit_code and counts.total() else None


def _lacks_source(words: tuple[str, ...], kube: KubeSettings) -> bool:
    """Check whether the user omitted the sources, so that they must be taken from backstay.toml. This is the case if
    the arguments are only resource types and object names, and backstay.toml defines a repository.
    """
    access = kube.sources.access
    names = [named.entry.name for named in configured_repositories(access.config, access.environment)]
    if not names or any(word == LIVE or word in names or os.path.lexists(word) for word in words):
        return False
    return not words or is_type(words[0]) or begins_with_custom_type(click.get_current_context(), words, lambda: names)


@contextmanager
def _both(
    words: tuple[str, ...], kube: KubeSettings, reporting: Reporting, at_a: str | None, at_b: str | None,
    first: int | None, last: int | None,
) -> Iterator[tuple[Objects, Objects]]:  # fmt: skip
    if first is None and last is None:
        with kube.both(words[0], words[1], reporting, at_first=at_a, at_second=at_b) as states:
            yield states
        return
    with kube.open(words[0], reporting, at=at_a) as objects:
        newest = objects.revision
        yield objects.at(Revision(first or newest)), objects.at(Revision(last)) if last else objects


def _print(found: Iterator[ObjectChange], output: DiffFormat, managed_fields: bool) -> Counter[Change]:
    counts: Counter[Change] = Counter()
    colours = wants_colours()
    if output in (DiffFormat.JSON, DiffFormat.YAML):

        def counted() -> Iterator[Plain]:
            for change in found:
                counts[change.change] += 1
                yield render.change_plain(change)

        show_each(counted(), Format(output.value))
        return counts
    lines = render.change_patch if output is DiffFormat.PATCH else render.change_lines
    for change in found:
        counts[change.change] += 1
        for line in lines(change, colours, managed_fields=managed_fields):
            click.echo(line, color=colours)
    if output is DiffFormat.TABLE:
        click.echo(render.summary(counts))
    return counts
