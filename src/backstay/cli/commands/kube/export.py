"""The `backstay kube export` command, which writes the objects in a backup as YAML for `kubectl apply`, in dependency
order.

The output is either a single YAML stream (`-o -`) or a directory tree:

    10-namespaces/...
    20-definitions/...
    85-controllers/01-deployments.apps/shop/web.yaml
"""

import functools
import os
from collections import deque
from collections.abc import Iterator, Sequence
from hashlib import sha256
from pathlib import Path
lazy from urllib.parse import quote

import click

from backstay.cli.commands.kube.exclude_patch_options import (
    exclude_option,
    patch_option,
    patches_of,
)
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.result import show_text
from backstay.cli.output.terminal import terminal_text
from backstay.errors import ExitStatus
from backstay.errors.suggest import ROUTINE, suggest
from backstay.kube.resource_arguments import chosen, excluded_by, refuse_excluded, warn_if_absent
from backstay.resolve.kube_settings import KubeSettings
from backstay.text.plural import counted
lazy from backstay.cli.commands.kube.field_changes import field_lines, without_secrets
lazy from backstay.cli.output.tables import printable
lazy from backstay.durable import LocalDisk, durable_directory, write_durable
lazy from backstay.kube.compare import compare_objects
lazy from backstay.kube.export import Left, sort_key
lazy from backstay.kube.export.client_side_apply import holds_null, is_too_large
lazy from backstay.kube.export.export import Export, Ready
lazy from backstay.kube.export.warnings import Remark
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.printers.yaml_text import yaml_of
lazy from backstay.kube.resources import is_of_kubernetes

_STREAM = "-"
_NAMED = 10
_FREE_VOLUME = "; to bind a volume to its new PVC and keep its data, remove the uid from its spec.claimRef"
_LONGEST = 220
"""The length at which a file name is truncated and suffixed with a hash, because file systems limit names to 255 bytes."""


@own_command(
    examples="""
    backstay kube export backup.db -n production -o -
    backstay kube export /mnt/backups@latest -n shop --missing-in live --show-secrets -o - | kubectl apply -f -
    backstay kube export backup.db -o cluster/ && kubectl apply -R -f cluster/
    backstay kube export backup.db configmap/app -n shop -o - | kubectl apply -f -
    backstay kube export backup.db deployments configmaps -n shop -o shop/ --dry-run
    backstay kube export backup.db -n shop --exclude ingresses --patch storage-class.yaml -o -
    """,
    changes=True,
    prints=False,
)
@kube_options
@click.option("--namespace", "-n", help="Export only this namespace and its objects.")
@click.option(
    "--missing-in",
    metavar="SOURCE",
    help="Export only objects that are missing from this second source, which is usually `live` (the running cluster).",
)
@exclude_option
@patch_option
@click.option("--show-secrets", is_flag=True, help="Include Secrets in the export.")
@click.option(
    "--keep-addresses",
    is_flag=True,
    help="Keep cluster IPs and node ports. Use only if you will apply the objects to the same cluster.",
)
@click.option(
    "--with-owned",
    is_flag=True,
    help="Also export objects created by controllers. References to missing owners are removed.",
)
@click.option(
    "--output",
    "-o",
    "output",
    required=True,
    metavar="DIR|-",
    help="The directory to create, or `-` for standard output.",
)
@source_argument(before_type=True)
@click.argument("words", metavar="[TYPE]... | TYPE/NAME... | KEY...", nargs=-1)
def command(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    namespace: str | None,
    missing_in: str | None,
    exclude: tuple[str, ...],
    patch_files: tuple[Path, ...],
    show_secrets: bool,
    keep_addresses: bool,
    with_owned: bool,
    output: str,
    kube: KubeSettings,
) -> int | None:
    """Export the objects in SOURCE as YAML for `kubectl apply`, in dependency order.

    Unless you select them explicitly, the command skips objects that a cluster creates automatically: workload pods,
    events, leases, tokens and the API server's default objects. They are listed on stderr with the reason.

    CustomResourceDefinitions must exist before their custom resources, so either apply the output twice or apply its
    directories one at a time. The exit status is 3 if SOURCE does not contain any objects that match the specified
    types and namespace.

    To restore deleted objects to the same cluster, use `backstay kube restore`.
    """
    patches = patches_of(patch_files)
    with kube.with_other(source, missing_in, call.reporting) as (objects, target):
        wanted = chosen(words, objects, namespace)
        excluded = excluded_by(exclude, objects, namespace)
        refuse_excluded(excluded, objects, wanted.resources, wanted.keys)
        new_export = functools.partial(
            Export,
            objects,
            resources=wanted.resources,
            keys=wanted.keys,
            namespace=namespace,
            missing_in=target,
            with_secrets=show_secrets,
            keeps_addresses=keep_addresses,
            takes_children=with_owned,
            excluded=excluded,
            patches=patches,
        )
        if patches:
            # Run the export once without output so that an invalid patch fails before `kubectl apply` receives any
            # objects.
            deque(new_export(), maxlen=0)
        export, advice = new_export(), _Advice()
        if call.dry_run:
            _plan(advice.watched(export))
        elif output == _STREAM:
            _stream(advice.watched(export))
            if advice.needs_stages:
                call.reporting.warn(
                    "the output contains both custom resources and their CRDs; apply the output twice, because the "
                    "CRDs must exist before the custom resources can be created",
                    code="apply-twice",
                )
            advice.warn_of_plain_apply(call.reporting)
        else:
            count = _write(
                advice.watched(export), Path(output), [side for side in (objects, target) if side is not None]
            )
            apply = suggest(ROUTINE, "kubectl apply -R -f {}", Path(output))
            if advice.needs_stages:
                apply = suggest(ROUTINE, 'for stage in {}/*; do kubectl apply -R -f "$stage"; done', Path(output))
            call.reporting.note(f"{counted(count, 'object')} written to `{output}`; to apply: `{apply}`", count=count)
            advice.warn_of_plain_apply(call.reporting)
        is_absent = not (advice.count or export.left) and warn_if_absent(
            [objects], wanted.resources, namespace, call.reporting
        )
    _report_omitted(export, call.reporting, names_all=bool(wanted.resources))
    _warn_of_lacks(export, call.reporting, has_target=missing_in is not None)
    return ExitStatus.WARNINGS if is_absent or (wanted.keys and not advice.count) else None


def _report_omitted(export: Export, reporting: Reporting, *, names_all: bool) -> None:
    """Report the objects that were not exported. For objects that Kubernetes recreates automatically, usually only a
    count is printed. Set `names_all` to list their names too.
    """
    for why, number in export.left.most_common():
        names = export.names[why] if names_all or not why.comes_back or why in (Left.OVER, Left.DATA) else []
        more = f" and {number - len(names)} more" if number > len(names) else ""
        way = "; to export one of them, specify it as TYPE/NAME" if why.comes_back or why is Left.ENDING else ""
        named = f": {', '.join(names)}{more}{way}" if names else ""
        reporting.note(
            printable(f"{counted(number, 'object')} not exported, in each case because {why}{named}"),
            count=number,
            reason=why.name.lower(),
        )
    for remark, subjects in export.remarks.items():
        more = f" and {len(subjects) - _NAMED} more" if len(subjects) > _NAMED else ""
        remedy = _FREE_VOLUME if remark is Remark.WAITS else ""
        reporting.note(
            printable(f"{remark}: {', '.join(subjects[:_NAMED])}{more}{remedy}"),
            count=len(subjects), reason=remark.name.lower(),
        )  # fmt: skip


def _warn_of_lacks(export: Export, reporting: Reporting, *, has_target: bool) -> None:
    for warning in export.patcher.warnings():
        reporting.warn(printable(warning))
    what = (
        "the exported objects depend on the following objects, which were not exported and must already exist in the "
        "target cluster"
    )
    if has_target:
        what = (
            "the exported objects depend on the following objects, which are missing from the target cluster and "
            "should also be exported"
        )
    if needed := [f"{reference} (for {needed_by})" for reference, needed_by in export.lacking.items()]:
        more = f" and {len(needed) - _NAMED} more" if len(needed) > _NAMED else ""
        reporting.warn(printable(f"{what}: {', '.join(needed[:_NAMED])}{more}"), code="export-lacks", count=len(needed))
    if export.partial:
        (first, lacks), count = next(iter(export.partial.items())), len(export.partial)
        reporting.warn(
            printable(
                "some fields were omitted because this version of backstay does not recognise them. Affected "
                f"objects: {count}, including {first} ({lacks})"
            ),
            code="export-partial",
            count=count,
        )


def _plan(export: Iterator[Ready]) -> None:
    for ready in export:
        click.echo(printable(f"{ready.stage.number} {ready.identity}"))
        fields = compare_objects(ready.unpatched, ready.json) if ready.unpatched is not None else ()
        for line in field_lines(without_secrets(ready.identity, fields, ready.unpatched, ready.json)):
            show_text(functools.partial(wrapped_lines, line))


class _Advice:
    """Inspects objects as they are exported and collects hints on how to apply them."""

    def __init__(self) -> None:
        self.count = 0
        self.needs_stages = False
        """Whether the export contains both custom resources and their CRDs, in which case the CRDs must be applied first."""
        self._defined: set[str] = set()
        self._large: list[str] = []
        self._with_nulls: list[str] = []

    def watched(self, export: Export) -> Iterator[Ready]:
        """Yield the objects in `export` while collecting hints on how to apply them."""
        for ready in export:
            self.count += 1
            if ready.identity.resource == "customresourcedefinitions":
                self._defined.add(ready.identity.name)
            self.needs_stages = self.needs_stages or ready.identity.group_resource in self._defined
            if is_too_large(ready.json):
                self._large.append(str(ready.identity))
            elif not is_of_kubernetes(ready.identity.group) and holds_null(ready.json):
                self._with_nulls.append(str(ready.identity))
            yield ready

    def warn_of_plain_apply(self, reporting: Reporting) -> None:
        """Warn about objects that a client-side `kubectl apply` would reject or alter."""
        for names, what in (
            (
                self._large,
                "client-side `kubectl apply` would fail because its last-applied-configuration annotation would be too large",
            ),
            (self._with_nulls, "client-side `kubectl apply` would drop their null fields"),
        ):
            if names:
                first = printable(", ".join(names[:3])) + (" ..." if len(names) > 3 else "")
                reporting.warn(
                    f"apply these objects with `kubectl apply --server-side`: {first}; {what}",
                    code="apply-server-side",
                    count=len(names),
                )


def _stream(export: Iterator[Ready]) -> None:
    for ready in export:
        click.echo(terminal_text(f"---\n{yaml_of(ready.json)}"), nl=False)


def _write(export: Iterator[Ready], directory: Path, read: Sequence[Objects]) -> int:
    disk, count = LocalDisk(), 0
    with durable_directory(disk, directory) as temporary:
        for ready in export:
            path = temporary.joinpath(*_path(ready))
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_durable(disk, path, yaml_of(ready.json).encode("utf-8", "replace"))
            count += 1
        for parent, _, _ in os.walk(temporary):
            disk.sync_directory(Path(parent))
        for objects in read:
            objects.source.require_unchanged()
    return count


def _path(ready: Ready) -> Iterator[str]:
    identity = ready.identity
    yield f"{ready.stage.number}-{ready.stage.name}"
    yield f"{sort_key(identity)[1]:02}-{_file_name(identity.group_resource)}"
    if identity.namespace:
        yield _file_name(identity.namespace)
    yield f"{_file_name(identity.name)}.yaml"


def _file_name(text: str) -> str:
    """Convert a Kubernetes name to a safe file name of limited length."""
    name = quote(text, safe=":~+=@,").replace("..", "%2E%2E") or "%"
    if len(name) > _LONGEST:
        name = (
            # The hash distinguishes long names that share a prefix.
            f"{name[:_LONGEST]}-{sha256(name.encode()).hexdigest()[:16]}"
        )
    return name
