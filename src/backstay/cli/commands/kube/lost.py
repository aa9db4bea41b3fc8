"""`backstay kube lost`: list what was deleted or changed between two states of a cluster."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import KubeSettings, kube_options
from backstay.cli.commands.kube.progress import awaited
from backstay.cli.commands.kube.resource_arguments import compared, requests_of, warn_if_absent
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format
from backstay.cli.options.sources import implied_source
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import printable
from backstay.cli.output.terminal import wants_colours
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, Command, fragment, suggest
from backstay.resolve.sources import find_repository
from backstay.text.plural import counted

if TYPE_CHECKING:
    from backstay.cli.output.json_yaml import Plain
    from backstay.kube.compare import Change
    from backstay.kube.export.lost import Lost
    from backstay.kube.history.losses import Scope
    from backstay.kube.objects.revision_times import Moments
    from backstay.kube.values import JsonObject, KubernetesObject


_LIVE = "live"


@own_command(
    examples="""
    backstay kube lost --from backup.db --to live
    backstay kube lost --from /mnt/backups -n production
    backstay kube lost --from monday.db --to tuesday.db -o json
    """
)
@kube_options
@click.option(
    "--from",
    "first",
    metavar="SOURCE",
    help="The old state: a snapshot, a repository, ... Default: the repository of backstay.toml.",
)
@click.option("--to", "last", default="live", show_default=True, metavar="SOURCE", help="The new state.")
@click.option("--to-revision", type=click.IntRange(min=1), help="Read the source of --to at this revision.")
@click.option("--namespace", "-n", help="Only objects of this namespace.")
@click.option("--show-secrets", is_flag=True, help="Print the values of Secrets too.")
@click.argument("types", metavar="[TYPE[/NAME]]...", nargs=-1)
def lost(
    call: Call,
    *,
    first: str | None,
    last: str,
    to_revision: int | None,
    namespace: str | None,
    show_secrets: bool,
    types: tuple[str, ...],
    kube: KubeSettings,
) -> int | None:
    """Show objects that were deleted, changed or created between --from and --to, and the volumes of deleted claims.

    A Terminating object counts as deleted. If --from is a repository and --to is `live`, the old state is the one before the latest
    deletion of objects, or before the latest change of an object that you name. --at chooses another old state.

    The exit status is 3 if objects were deleted, changed, or created again
    with different content; new objects alone do not cause it. The exit status is 2 if no object in either source matches the given
    types and namespace. `backstay kube restore` brings objects back.

    To see every difference, also in objects that controllers create, use `backstay kube diff`.
    """
    from backstay.cli.output import object_changes as render
    from backstay.kube.cluster_uid import why_other_cluster
    from backstay.kube.compare import Change
    from backstay.kube.export.deletion_times import deletions
    from backstay.kube.export.lost import lost
    from backstay.kube.history.losses import Scope

    first = implied_source(kube.sources, call.reporting, "--from") if first is None else first
    counts: Counter[Change] = Counter()
    colours = wants_colours()
    deleted: set[bytes] = set()
    found: list[tuple[bytes, list[str], dict[str, Plain]]] = []
    if last == _LIVE and to_revision is None and find_repository(first, kube.sources.access) is not None:
        requests = requests_of(types)
        named = tuple((word, name) for word, name in requests if name)
        kube = _before_loss(
            kube, first, Scope(requests=requests, namespace=namespace, overwritten=named), call.reporting
        )
    at_second = str(to_revision) if to_revision else None
    with (
        HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets,
        kube.both(first, last, call.reporting, at_second=at_second) as (before, after),
    ):
        doubt = why_other_cluster(before, after) if last == _LIVE else ""
        resources, names = compared(types, before, after, namespace)
        answer = lost(before, after, resources=resources, namespace=namespace, names=names)
        for change in awaited(answer.changes, call.reporting, "comparing"):
            counts[change.change] += 1
            if change.change is Change.DELETED:
                deleted.add(change.key)
            safe = secrets.change(change, only_fields=True)
            is_text = call.output is Format.TABLE
            lines = list(render.change_lines(safe, colours)) if is_text else []
            found.append((change.key, lines, {} if is_text else render.change_plain(safe)))
        with call.reporting.waiting("reading the history"):
            times = deletions(after, deleted)
        is_absent = not counts and warn_if_absent((before, after), resources, namespace, call.reporting)
    if call.output is Format.TABLE:
        for key, (title, *fields), _ in found:
            click.echo("\n".join([title + printable(_when(times.get(key))), *fields]), color=colours)
        click.echo(_ending(answer, counts))
        if counts[Change.DELETED] and not doubt:
            click.echo(f"\nbring it back: {_restoring(first, _LIVE if to_revision else last, namespace, kube)}")
    else:
        call.show(
            {
                "changes": [
                    {**plain, **({"deleted": times[key]._asdict()} if key in times else {})} for key, _, plain in found
                ],
                "counts": {kind.value: counts[kind] for kind in Change},
                "at": kube.sources.at,
                "restored": answer.restored,
                "by_itself": answer.by_itself,
                "volumes": [{**volume._asdict(), "fate": volume.fate.name.lower()} for volume in answer.volumes],
            },
            lambda: "",
        )
    if doubt:
        call.reporting.warn(f"{doubt}. To choose an etcd, add --endpoints")
    if is_absent:
        return ExitStatus.USAGE
    is_lost = any(counts[kind] for kind in Change if kind is not Change.CREATED)
    return ExitStatus.WARNINGS if is_lost else None


def _when(deleted: Moments | None) -> str:
    if deleted is None or not any(deleted):
        return ""
    return f"  deleted at or before {deleted.before}" if deleted.before else f"  deleted after {deleted.after}"


def _before_loss(kube: KubeSettings, repository: str, scope: Scope, reporting: Reporting) -> KubeSettings:
    from backstay.cli.commands.kube.state_choice import use_state

    with kube.state_search(repository, reporting) as search:
        if search is None:
            return kube
        with replace(kube, sources=replace(kube.sources, cluster="")).open(_LIVE, reporting, at="") as live:
            versions = {head.key: head.mod_revision for head in live.heads()}

            def present(obj: KubernetesObject) -> JsonObject | None:
                now = obj if versions.get(obj.key) == obj.mod_revision else live.read(obj.key)
                return None if now is None else now.json or {}

            with reporting.waiting("looking for the last accident"):
                choice = search.choose(scope, present)
    return use_state(kube, choice.likely, reporting)


def _restoring(first: str, last: str, namespace: str | None, kube: KubeSettings) -> Command:
    """The command that restores what was deleted between the two states."""
    line = suggest(OWN, "backstay kube restore {}", first)
    if kube.sources.at:
        line = fragment("{} --at {}", line, kube.sources.at)
    if kube.revision:
        line = fragment("{} --revision {}", line, kube.revision)
    if last != _LIVE:
        line = fragment("{} --missing-in {}", line, last)
    return line if namespace is None else fragment("{} -n {}", line, namespace)


def _ending(answer: Lost, counts: Counter[Change]) -> str:
    from backstay.cli.output import object_changes as render
    from backstay.cli.output.tables import columns

    lines = []
    if answer.volumes:
        rows = [(volume.name, volume.claim, volume.policy, volume.where, str(volume.fate)) for volume in answer.volumes]
        lines += ["", columns(("VOLUME", "CLAIM", "POLICY", "WHERE", "DATA"), rows), ""]
    lines.append(render.summary(counts))
    if answer.restored:
        lines.append(f"{answer.restored} deleted and created again with the same content")
    if answer.by_itself:
        lines.append(
            f"not listed: {counted(answer.by_itself, 'other object')} that Kubernetes creates by itself (`kube diff` lists them)"
        )
    return "\n".join(lines)
