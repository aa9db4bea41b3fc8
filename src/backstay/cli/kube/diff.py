"""Two states of a cluster: `backstay kube diff` compares them, `backstay kube lost` lists what was deleted or changed.

Equal values are not decoded, so comparing two large snapshots with few differences is quick. `lost` also names volumes whose data
may be gone, and leaves out objects that controllers create again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import Enum
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.cli.call import Call, own_command
from backstay.cli.kube.asking import find_in_either, warn_if_absent
from backstay.cli.kube.options import KubeSettings, kube_options
from backstay.cli.kube.progress import awaited
from backstay.cli.options.shared import Format
from backstay.cli.render.terminal import wants_colours
from backstay.cli.reporting import Reporting
from backstay.errors import ExitStatus
from backstay.suggest import Command, suggest
from backstay.values import Revision

if TYPE_CHECKING:
    from backstay.cli.render.plain import Plain
    from backstay.kube.compare import Change, ObjectChange
    from backstay.kube.exporting.lost import Lost
    from backstay.kube.objects import Objects
    from backstay.kube.resources import Resource


_LIVE = "live"


class DiffFormat(Enum):
    """The output formats of `kube diff`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    PATCH = "patch"


@own_command(
    examples="""
    backstay kube diff monday.db tuesday.db
    backstay kube diff monday.db live -n production --ignore-noise
    backstay kube diff /mnt/backups@before-upgrade /mnt/backups@latest deployments services -o patch
    backstay kube diff backup.db --from 81234 --to 90120 --ignore-noise -o json
    backstay kube diff monday.db tuesday.db deployments/web -n production -o patch
    """,
    prints=False,
)
@kube_options
@click.option("--namespace", "-n", help="Only objects of this namespace.")
@click.option(
    "--at-a",
    default=None,
    metavar="POINT",
    help="The backup to read if A is a repository; otherwise, the revision of etcd.",
)
@click.option(
    "--at-b",
    default=None,
    metavar="POINT",
    help="The backup to read if B is a repository; otherwise, the revision of etcd.",
)
@click.option("--from", "first", type=click.IntRange(min=1), help="The older revision, to compare two revisions of A.")
@click.option(
    "--to",
    "last",
    type=click.IntRange(min=1),
    help="The newer revision, to compare two revisions of A; the latest unless given.",
)
@click.option("--ignore-noise", is_flag=True, help="Leave out status, managedFields, events, heartbeats and the like.")
@click.option("--show-secrets", is_flag=True, help="Print the values of Secrets too.")
@click.option("--exit-code", is_flag=True, help="Exit with status 1 if there are differences.")
@click.option(
    "--output", "-o", "output", type=click.Choice([form.value for form in DiffFormat]), default=DiffFormat.TABLE.value,
    show_default=True, help="`patch` is a unified diff of YAML.",
)  # fmt: skip
@click.argument("words", metavar="A [B] [TYPE | TYPE/NAME]...", nargs=-1, required=True)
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
    show_secrets: bool,
    exit_code: bool,
    output: str,
    kube: KubeSettings,
) -> int | None:
    """Show which objects were created, deleted, changed, or deleted and created again, and their fields that differ.

    A and B can be a snapshot file, a data directory, a repository or `live`. With --from or --to, one source is compared with
    itself at another revision. Values of Secrets are hidden unless you add --show-secrets, but differences are reported. The exit
    status is 3 if neither source has such objects.
    """
    from backstay.kube.compare import shown
    from backstay.kube.compare.changes import changes
    from backstay.kube.compare.noise import STANDARD

    is_one = first is not None or last is not None
    if not is_one and len(words) < 2:
        raise errors.USAGE.error(
            "a second source is missing",
            next_step="add a source to compare with, such as `live`, or compare two revisions of one source with --from REVISION",
        )
    types = words[1 if is_one else 2 :]
    with _both(words, kube, call.reporting, at_a, at_b, first, last) as (before, after):
        resources = [find_in_either(type_name.partition("/")[0], before, after) for type_name in types]
        found = changes(
            before, after, resources=resources, namespace=namespace, noise=STANDARD if ignore_noise else None
        )
        if any("/" in type_name for type_name in types):
            found = _named(found, resources, [type_name.partition("/")[2] for type_name in types])
        found = awaited(found, call.reporting, "comparing")
        counts = _print(found if show_secrets else map(shown, found), DiffFormat(output))
        if not counts and warn_if_absent((before, after), resources, namespace, call.reporting):
            return ExitStatus.WARNINGS
    return 1 if exit_code and counts.total() else None


def _named(
    found: Iterator[ObjectChange], resources: Sequence[Resource], names: Sequence[str]
) -> Iterator[ObjectChange]:
    """The changes of the named objects. Each name belongs to the resource at the same position; an empty name means all objects."""
    wanted = {(resource.group_resource, name) for resource, name in zip(resources, names, strict=True)}
    for change in found:
        kind = change.identity.group_resource
        if (kind, change.identity.name) in wanted or (kind, "") in wanted:
            yield change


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


def _print(found: Iterator[ObjectChange], output: DiffFormat) -> Counter[Change]:
    from backstay.cli.options.shared import Format
    from backstay.cli.render import object_changes as render
    from backstay.cli.render.show import show_each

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
        for line in lines(change, colours):
            click.echo(line, color=colours)
    if output is DiffFormat.TABLE:
        click.echo(render.summary(counts))
    return counts


@own_command(
    examples="""
    backstay kube lost --from backup.db --to live
    backstay kube lost --from /mnt/backups@latest --to live -n production
    backstay kube lost --from monday.db --to tuesday.db -o json
    """
)
@kube_options
@click.option("--from", "first", required=True, metavar="SOURCE", help="The old state: a snapshot, a repository, ...")
@click.option("--to", "last", default="live", show_default=True, metavar="SOURCE", help="The new state.")
@click.option("--namespace", "-n", help="Only objects of this namespace.")
@click.option("--show-secrets", is_flag=True, help="Print the values of Secrets too.")
@click.argument("types", metavar="[TYPE]...", nargs=-1)
def lost(
    call: Call,
    *,
    first: str,
    last: str,
    namespace: str | None,
    show_secrets: bool,
    types: tuple[str, ...],
    kube: KubeSettings,
) -> int | None:
    """Show objects that were deleted, changed or created, and the volumes of deleted claims.

    The exit status is 3 if objects were deleted or changed, also if they were created again with other content. New objects do not
    count. The exit status is 2 if neither source has such objects. `backstay kube restore` brings deleted objects back.
    """
    from backstay.cli.render import object_changes as render
    from backstay.kube.compare import Change, shown
    from backstay.kube.exporting.deletions import deletions
    from backstay.kube.exporting.lost import lost

    counts: Counter[Change] = Counter()
    colours = wants_colours()
    deleted: set[bytes] = set()
    found: list[tuple[bytes, list[str], dict[str, Plain]]] = []
    with kube.both(first, last, call.reporting) as (before, after):
        resources = [find_in_either(type_name, before, after) for type_name in types]
        answer = lost(before, after, resources=resources, namespace=namespace)
        for change in awaited(answer.changes, call.reporting, "comparing"):
            counts[change.change] += 1
            if change.change is Change.DELETED:
                deleted.add(change.key)
            safe = change if show_secrets else shown(change)
            is_text = call.output is Format.TABLE
            lines = list(render.change_lines(safe, colours)) if is_text else []
            found.append((change.key, lines, {} if is_text else render.change_plain(safe)))
        with call.reporting.waiting("reading the history"):
            times = deletions(after, deleted)
        is_absent = not counts and warn_if_absent((before, after), resources, namespace, call.reporting)
    if call.output is Format.TABLE:
        for key, (title, *fields), _ in found:
            when = times[key].before or times[key].after if key in times else ""
            click.echo("\n".join([f"{title}  deleted by {when}" if when else title, *fields]), color=colours)
        click.echo(_ending(answer, counts))
        if counts[Change.DELETED]:
            click.echo(f"\nbring it back: {_restoring(first, last, namespace)}")
    else:
        call.show(
            {
                "changes": [
                    {**plain, **({"deleted": times[key]._asdict()} if key in times else {})} for key, _, plain in found
                ],
                "counts": {kind.value: counts[kind] for kind in Change},
                "restored": answer.restored,
                "by_itself": answer.by_itself,
                "volumes": [{**volume._asdict(), "fate": volume.fate.name.lower()} for volume in answer.volumes],
            },
            lambda: "",
        )
    if is_absent:
        return ExitStatus.USAGE
    is_lost = any(counts[kind] for kind in Change if kind is not Change.CREATED)
    return ExitStatus.WARNINGS if is_lost else None


def _restoring(first: str, last: str, namespace: str | None) -> Command:
    """The command that restores what was deleted between the two states."""
    line = suggest("backstay kube restore {}", first)
    if last != _LIVE:
        line = suggest("{} --missing-in {}", line, last)
    return line if namespace is None else suggest("{} -n {}", line, namespace)


def _ending(answer: Lost, counts: Counter[Change]) -> str:
    from backstay.cli.render import object_changes as render
    from backstay.cli.render.tables import columns

    lines = []
    if answer.volumes:
        rows = [(volume.name, volume.claim, volume.policy, volume.where, str(volume.fate)) for volume in answer.volumes]
        lines += ["", columns(("VOLUME", "CLAIM", "POLICY", "WHERE", "DATA"), rows), ""]
    lines.append(render.summary(counts))
    if answer.restored:
        lines.append(f"{answer.restored} deleted and created again with the same content")
    if answer.by_itself:
        lines.append(
            f"not listed: {answer.by_itself} that controllers, nodes or the server create (`kube diff` lists them)"
        )
    return "\n".join(lines)
