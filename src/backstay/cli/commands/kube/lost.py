"""The `backstay kube lost` command, which lists the objects that were deleted or changed between two points in time."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace

import click
from click.core import ParameterSource

from backstay import errors
from backstay.cli.commands.kube.caller import caller_of
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.commands.kube.progress import awaited
from backstay.cli.context import Call, own_command
from backstay.cli.options.option_groups import given_flags
from backstay.cli.options.shared import Format
from backstay.cli.options.sources import implied_source
from backstay.cli.output.tables import printable
from backstay.cli.output.terminal import wants_colours
from backstay.errors import ExitStatus
from backstay.errors.suggest import Command, arguments, fragment, options
from backstay.jobs.undelete.state_read import StateRead
from backstay.kube.resource_arguments import compared, requests_of, warn_if_absent
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.sources import find_repository
from backstay.runtime.malloc import keep_small_blocks
from backstay.telemetry import Reporter, SilentReporter
from backstay.text.plural import counted
lazy from backstay.backups.deletions.summary import DeletionSummary, ListedDeletion
lazy from backstay.cli.commands.kube.restore_data import gap_plain
lazy from backstay.cli.output import object_changes as render
lazy from backstay.cli.output.deletions import deletion_lines, summary_plain
lazy from backstay.cli.output.json_yaml import Plain
lazy from backstay.cli.output.tables import columns
lazy from backstay.jobs.undelete.source_deletions import deletions_of
lazy from backstay.jobs.undelete.state_finder import StateFinder
lazy from backstay.kube.cluster_uid import why_other_cluster
lazy from backstay.kube.compare import Change
lazy from backstay.kube.export.deletion_times import deletions
lazy from backstay.kube.export.lost import Lost, NotListed
lazy from backstay.kube.export.lost import lost as find_lost
lazy from backstay.kube.history.losses import Scope, present_in
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.objects.revision_times import Moments
lazy from backstay.kube.values import Identity
lazy from backstay.resolve.point_in_time import opened_objects, period_of_opened

_LIVE = "live"
_MOST_NAMED = 50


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
    help="The older source in the comparison, such as a snapshot or a repository. Default: all repositories in backstay.toml.",
)
@click.option(
    "--to",
    "last",
    default="live",
    show_default=True,
    metavar="SOURCE",
    help="The newer source in the comparison, such as a snapshot or `live` (the running cluster).",
)
@click.option("--to-revision", type=click.IntRange(min=1), help="Read the --to source at this revision.")
@click.option("--namespace", "-n", help="Include only objects in this namespace.")
@click.option("--show-secrets", is_flag=True, help="Show Secret values.")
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
    """Show objects that were deleted, changed or created between --from and --to, and the volumes of deleted PVCs.

    Terminating objects are treated as deleted. Finished Jobs and objects created by controllers are included only if you
    specify their name or type.

    If --from is a repository and --to is `live`, the command searches the repository and etcd's revision history for a
    starting point. By default, the comparison starts just before the most recent deletion. If you specify an object, or
    if no objects were deleted, the comparison starts just before the most recent change instead. Use --at to select a
    different starting point. Without --at, namespaces and CRDs that were deleted in the last seven days are also
    listed.

    If this host cannot read etcd and you do not specify --to, the comparison ends at the most recently backed-up data, and the
    exit status is 3.

    The exit status is 3 if objects were deleted, changed or recreated with different content, but not if objects were only
    created. It is 2 if neither source contains any objects that match the specified types and namespace.

    To restore objects, use `backstay kube restore`. To also compare objects that controllers create, use `backstay kube diff`.
    """
    keep_small_blocks()
    if first is None:
        first, sources = implied_source(
            kube.sources, call.reporting, "--from", kube.sources.at if last == _LIVE else kube.sources.at or "latest"
        )
        kube = replace(kube, sources=sources)
    typed = kube
    counts: Counter[Change] = Counter()
    colours = wants_colours()
    deleted: dict[bytes, Identity] = {}
    found: list[tuple[bytes, list[str], dict[str, Plain]]] = []
    caller = caller_of(call)
    finder = StateFinder(caller, kube, first)
    state = finder.as_typed()
    of_week = None
    is_until_now = last == _LIVE and to_revision is None
    if is_until_now:
        last = _present_source(call, finder.kube, first)
    if is_until_now and finder.has_choice:
        requests = requests_of(types)
        named = tuple((word, name) for word, name in requests if name)
        scope = Scope(requests=requests, namespace=namespace, overwritten=named)
        with _opened_present(finder.kube, last, call.reporting if last == _LIVE else SilentReporter()) as live:
            if not types:
                of_week = _deletions_of_week(call, first, finder.kube, live, namespace)
            try:
                state = finder.for_comparison(scope, present_in(live))
            except errors.KeyUnavailable as problem:
                if of_week is None or not of_week.listed:
                    raise
                _show_without_key(call, of_week, problem)
                return ExitStatus.WARNINGS
    first, kube = state.source, state.kube
    earlier = [str(obj.identity) for one in state.found.passed_over for obj in one.objects] if state.found else []
    at_second = str(to_revision) if to_revision else None
    with (
        HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets,
        kube.both(first, last, call.reporting, at_second=at_second) as (before, after),
    ):
        doubt = why_other_cluster(before, after) if last == _LIVE else ""
        period = state.period or period_of_opened(before, call.now())
        restore = StateRead(caller, first, before, typed, kube.sources.at).restore
        resources, names = compared(types, before, after, namespace)
        answer = find_lost(before, after, resources=resources, namespace=namespace, names=names)
        for change in awaited(answer.changes, call.reporting, "comparing"):
            counts[change.change] += 1
            if change.change is Change.DELETED:
                deleted[change.key] = change.identity
            safe = secrets.change(change, only_fields=True)
            is_text = call.output is Format.TABLE
            lines = list(render.change_lines(safe, colours)) if is_text else []
            found.append((change.key, lines, {} if is_text else render.change_plain(safe)))
        with call.reporting.waiting("reading the history"):
            times = deletions(after, set(deleted))
        others = of_week.besides_keys(deleted) if of_week else []
        is_absent = not (counts or earlier or others) and warn_if_absent(
            (before, after), resources, namespace, call.reporting
        )
    if call.output is Format.TABLE:
        for key, (title, *fields), _ in found:
            click.echo("\n".join([title + printable(_when(times.get(key))), *fields]), color=colours)
        if counts or not others:
            click.echo(_ending(answer, counts, restore))
        if earlier:
            click.echo(f"{len(earlier)} deleted earlier and still missing; see the warning")
        if deleted and not doubt:
            later = _LIVE if to_revision or is_until_now else last
            click.echo(
                "".join(
                    f"\nto restore: {line}" for line in _restoring(restore, later, namespace, types, deleted.values())
                )
            )
        if others:
            click.echo(("\n" if counts else "") + _deletions_text(others, call))
    else:
        call.show(
            {
                "changes": [
                    {**plain, **({"deleted": times[key]._asdict()} if key in times else {})} for key, _, plain in found
                ],
                "counts": {kind.value: counts[kind] for kind in Change},
                "at": kube.sources.at,
                "gap": gap_plain(state.gap, call.now()),
                "deleted_earlier": [*earlier],
                "deletions": summary_plain(of_week),
                "restored": answer.restored,
                "by_itself": answer.by_itself,
                "not_listed": [_not_listed_plain(entry) for entry in answer.not_listed],
                "volumes": [{**volume._asdict(), "fate": volume.fate.name.lower()} for volume in answer.volumes],
            },
            lambda: "",
        )
    if of_week is not None and of_week.not_compared:
        call.reporting.note(of_week.limit(call.now()))
    is_lost = any(counts[kind] for kind in Change if kind is not Change.CREATED)
    if period and not is_lost:
        call.reporting.note(period)
    if doubt:
        call.reporting.warn(f"{doubt}. To select an etcd cluster, add --endpoints")
    if is_absent:
        return ExitStatus.USAGE
    return ExitStatus.WARNINGS if is_lost or earlier or others else None


def _present_source(call: Call, kube: KubeSettings, first: str) -> str:
    """Return the source that represents the current state of the cluster, which is normally the running etcd (`live`).

    If this host cannot read etcd and the comparison is against a repository (`first`), use that repository's most
    recent data instead. This fallback is disabled if the user specified --to or --endpoints.
    """
    found = find_repository(first, kube.sources.access)
    context = click.get_current_context()
    if (
        found is None
        or context.get_parameter_source("last") is ParameterSource.COMMANDLINE
        or given_flags(context).get("endpoints")
    ):
        return _LIVE
    try:
        with _opened_present(kube, _LIVE, SilentReporter()):
            return _LIVE
    except errors.BackstayError as problem:
        call.reporting.warn(
            "the comparison uses the most recently backed-up data and does not include later changes, because etcd "
            f"cannot be read: {problem.what}",
            code=problem.kind.code,
        )
    kube.sources.on_omission()
    location, point, _ = found
    return location if point == first else first.removesuffix(f"@{point}")


def _opened_present(kube: KubeSettings, source: str, reporter: Reporter) -> AbstractContextManager[Objects]:
    cluster = "" if source == _LIVE else kube.sources.cluster
    return replace(kube, sources=replace(kube.sources, cluster=cluster)).open(source, reporter, at="")


def _deletions_of_week(
    call: Call, source: str, kube: KubeSettings, live: Objects, namespace: str | None
) -> DeletionSummary | None:
    def open_backup(at: str) -> AbstractContextManager[Objects]:
        return opened_objects(kube.sources, source, kube.settings(), SilentReporter(), at=at, keys=kube.store_keys)

    with call.reporting.waiting("looking for deleted namespaces"):
        summary = deletions_of(source, kube.sources, live, open_backup)
    return None if summary is None else summary.within(namespace)


def _show_without_key(call: Call, summary: DeletionSummary, problem: errors.BackstayError) -> None:
    call.show(
        {"deletions": summary_plain(summary), "not_compared": problem.what},
        lambda: _deletions_text(summary.listed, call),
    )
    call.reporting.warn(
        f"individual objects were not compared: {problem.what}; add --identity to compare or restore them",
        code=problem.kind.code,
    )


def _deletions_text(listed: Sequence[ListedDeletion], call: Call) -> str:
    def with_typed_options(one: ListedDeletion) -> Command:
        return fragment("{}{}", caller_of(call).restore_command(one.source, "", needs_etcd=True), one.choice)

    return "\n".join(deletion_lines(listed, call.now(), with_typed_options))


def _when(deleted: Moments | None) -> str:
    if deleted is None or not any(deleted):
        return ""
    return f"  deleted at or before {deleted.before}" if deleted.before else f"  deleted after {deleted.after}"


def _restoring(
    restore: Command, last: str, namespace: str | None, types: Sequence[str], deleted: Collection[Identity]
) -> list[Command]:
    """Return the commands that restore the deleted objects, limited to the objects that the user asked about."""
    line = fragment("{}{}", restore, options("--missing-in", [] if last == _LIVE else [last]))
    if any("/" in word for word in types):
        places: dict[str, list[Identity]] = {}
        for identity in deleted:
            places.setdefault(identity.namespace, []).append(identity)
        return [_naming(line, identities) for identities in places.values()]
    place = options("-n", [namespace] if namespace is not None else [])
    if types:
        return [fragment("{} {}{}", line, arguments(types), place)]
    nodes = [identity for identity in deleted if identity.group_resource == "nodes"]
    if nodes and len(deleted) <= _MOST_NAMED:  # Nodes are restored only if they are specified by name.
        names = ("/".join(filter(None, (one.group_resource, one.namespace, one.name))) for one in deleted)
        return [fragment("{} {}", line, arguments(names))]
    commands = [_naming(line, nodes)] if nodes else []
    if len(nodes) < len(deleted):
        commands.append(fragment("{}{}", line, place))
    return commands


def _naming(restore: Command, identities: Sequence[Identity]) -> Command:
    """Return the command that restores the given objects, which must be in the same namespace."""
    names = arguments(f"{identity.group_resource}/{identity.name}" for identity in identities)
    return fragment("{} {}{}", restore, names, options("-n", filter(None, [identities[0].namespace])))


def _not_listed_plain(entry: NotListed) -> Plain:
    identity = entry.identity
    names = {"resource": identity.group_resource, "namespace": identity.namespace, "name": identity.name}
    return {**names, "why": entry.why, "comes_back": entry.comes_back}


def _gone_for_good(gone: Sequence[NotListed], restore: Command) -> Iterator[str]:
    for why in dict.fromkeys(entry.why for entry in gone):
        alike = [entry.identity for entry in gone if entry.why == why]
        more = f" and {len(alike) - _MOST_NAMED} more (-o json lists them)" if len(alike) > _MOST_NAMED else ""
        yield printable(
            f"these deleted objects are not counted as lost because {why}: {', '.join(map(str, alike[:_MOST_NAMED]))}{more}"
        )
    if gone:
        yield f"  to restore one of them, specify it by name: {_naming(restore, [gone[0].identity])}"


def _ending(answer: Lost, counts: Counter[Change], restore: Command) -> str:
    lines = []
    if answer.volumes:
        rows = [(volume.name, volume.claim, volume.policy, volume.where, str(volume.fate)) for volume in answer.volumes]
        lines += ["", columns(("VOLUME", "CLAIM", "POLICY", "WHERE", "DATA"), rows), ""]
    lines.append(render.summary(counts))
    if rollouts := answer.rollout_revisions.total():
        lines.append(f"a restore also recovers {counted(rollouts, 'rollout revision')} of these workloads")
    if answer.restored:
        lines.append(f"{answer.restored} deleted and recreated with the same content")
    gone = [entry for entry in answer.not_listed if not entry.comes_back]
    lines += _gone_for_good(gone, restore)
    if others := answer.by_itself - len(gone) - rollouts:
        lines.append(
            f"not listed: {counted(others, 'other object')} that Kubernetes creates automatically (see `kube diff`)"
        )
    return "\n".join(lines)
