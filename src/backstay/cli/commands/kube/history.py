"""The `backstay kube history` command, which shows every stored revision of an object."""

from collections.abc import Mapping
from functools import partial
from typing import Any, NamedTuple

import click

from backstay import errors
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Format
from backstay.cli.output.terminal import painted, wants_colours
from backstay.errors.suggest import advice, fragment, options
from backstay.kube.resource_arguments import ask
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.sources import find_repository, has_several_backups
lazy from backstay.cli.commands.kube.caller import caller_of
lazy from backstay.cli.output.object_changes import value_text
lazy from backstay.cli.output.tables import printable
lazy from backstay.jobs.undelete.object_history import FindKeys, read_object_history
lazy from backstay.kube.compare import MISSING
lazy from backstay.kube.history.revisions import ObjectRevision, revisions_of, version_to_restore, without_last_applied
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.objects.revision_times import Moments, moments_around
lazy from backstay.kube.restore.remedies import name_of
lazy from backstay.kube.values import KubernetesObject
lazy from backstay.text.values import Revision

_SHOWN_FIELDS = 12
_COLOURS = {"created": "green", "changed": "yellow", "deleted": "red"}


@own_command(
    examples="""
    backstay kube history backup.db deployment web -n production
    backstay kube history /var/lib/etcd configmap/app-config
    backstay kube history live /registry/services/specs/default/web -o json
    """
)
@kube_options
@click.option("--namespace", "-n", help="The object's namespace. Default: `default`.")
@click.option("--all-fields", is_flag=True, help="Show all changed fields.")
@click.option("--show-secrets", is_flag=True, help="Show Secret values.")
@click.option("--limit", type=click.IntRange(min=1), help="Show only this many of the most recent revisions.")
@source_argument(before_type=True, with_archive=True)
@click.argument("words", nargs=-1, metavar="TYPE NAME | TYPE/NAME | KEY")
def history(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    namespace: str | None,
    all_fields: bool,
    show_secrets: bool,
    limit: int | None,
    kube: KubeSettings,
) -> None:
    """Show every stored revision of an object, oldest first.

    You can also specify an object that has been deleted. If SOURCE is a repository, the command reads all retained backups,
    the change archive and the running etcd. The output ends with the period that was searched and the command for rolling
    back the object. With --at, only the selected backup and the backups that it depends on are read.

    Authors are taken from `metadata.managedFields`. etcd does not record when an object was deleted, so backstay estimates
    the time from the timestamps of Leases and Events at nearby revisions. If the first revision has been compacted, the first
    line shows `found` instead of `created`.
    """
    find_keys = partial(_keys, words, namespace)
    repository = find_repository(source, kube.sources.access)
    if repository is None or repository[1] or kube.sources.at or kube.revision:
        read = _read_one_state(call, kube, source, find_keys)
        if repository is not None:
            read = read._replace(
                period="other backups were not searched; to search all retained backups, omit the backup or revision "
                "from the command"
            )
    else:
        read = _read_repository(call, kube, source, find_keys)
    found = list(revisions_of(read.versions, show_secrets=show_secrets))
    if not found:
        raise errors.ObjectNotFound(
            f"no stored revisions were found for {' '.join(words)}", where=read.where, why=read.period
        )
    found = found[-limit:] if limit else found
    deleted = read.deleted
    with HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets:
        for entry in found:
            secrets.count(entry.object if entry.fields else None)
        if call.output is Format.TABLE:  # Bypass `call.show`, which would escape the colour codes.
            click.echo(_text(found, deleted, all_fields=all_fields), color=wants_colours())
        else:
            call.show([_plain(entry, deleted.get(entry.revision)) for entry in found], lambda: "")
    if way_back := _way_back(call, read):
        call.reporting.note(way_back)
    if read.period:
        call.reporting.note(read.period)


class _Read(NamedTuple):
    versions: list[tuple[Revision, KubernetesObject | None]]
    deleted: Mapping[Revision, Moments]
    where: str
    period: str = ""
    states: Mapping[Revision, tuple[str, str]] = {}
    """The SOURCE and --at arguments with which each revision of the object can be read."""


def _way_back(call: Call, read: _Read) -> str:
    """Return a hint that shows how to restore a deleted object or revert the last change to its content. Return an
    empty string if there is no version to restore, or if no source is known from which that version can be read.
    """
    if (found := version_to_restore(read.versions)) is None or found.revision not in read.states:
        return ""
    name = name_of(found.object.identity)
    namespace = found.object.identity.namespace
    restore = caller_of(call).restore_command(*read.states[found.revision], needs_etcd=True)
    overwrite = options("--overwrite", [] if found.is_deleted else [name])
    command = fragment("{} {}{}{}", restore, name, options("-n", [namespace] if namespace else []), overwrite)
    return advice("to roll back to revision {}, run `{}`", found.revision, command)


def _read_one_state(call: Call, kube: KubeSettings, source: str, find_keys: FindKeys) -> _Read:
    with kube.open(source, call.reporting) as objects, call.reporting.waiting("reading"):
        past = next(filter(None, (list(objects.versions(key)) for key in find_keys(objects))), [])
        deleted = moments_around(objects, (one.revision for one in past if one.object is None))
        first = objects.source.compact_revision
        is_plain = not has_several_backups(source, kube.sources.access)
        states = {one.revision: (source, str(max(one.revision, first))) for one in past if is_plain}
        versions = [(one.revision, one.object) for one in past]
        return _Read(versions, deleted, f"revision {objects.revision}", states=states)


def _read_repository(call: Call, kube: KubeSettings, source: str, find_keys: FindKeys) -> _Read:
    past, period = read_object_history(
        kube.sources, source, kube.settings(), find_keys, call.reporting, kube.store_keys
    )
    deleted = {one.revision: one.deleted for one in past if one.object is None}
    states = {one.revision: (one.copy or source, one.state) for one in past}
    return _Read([(one.revision, one.object) for one in past], deleted, source, period.describe(call.now()), states)


def _keys(words: tuple[str, ...], namespace: str | None, objects: Objects) -> list[bytes]:
    """Return the etcd keys under which the object may be stored."""
    question = ask(words, objects, namespace=namespace, everywhere=False)
    if not question.is_single:
        raise errors.Usage(
            "this command shows the history of only one object at a time",
            next_step="specify one object as TYPE NAME, as TYPE/NAME or by its etcd key",
        )
    request = question.requests[0]
    layout = objects.layout
    if request.resource is None:
        return list(layout.candidates(request.key))
    return [layout.key(request.resource, request.name, question.namespace or "", prefix=one) for one in layout.prefixes]


def _text(found: list[ObjectRevision], deleted: Mapping[Revision, Moments], *, all_fields: bool) -> str:
    colours = wants_colours()
    most = None if all_fields else _SHOWN_FIELDS
    lines = []
    for entry in found:
        who = ", ".join(str(author) for author in entry.authors)
        facts = [
            f"revision {entry.revision}",
            entry.event.value,
            entry.time or str(deleted.get(entry.revision, "")),
            f"by {who}" if who else "",
        ]
        sentence = printable("  ".join(fact for fact in facts if fact))
        lines.append(painted(sentence, _COLOURS.get(entry.event.value, ""), colours))
        fields = entry.fields if all_fields else without_last_applied(entry.fields)
        for field in fields[:most]:
            before, after = value_text(field.before), value_text(field.after)
            changed = f"{painted(before, 'red', colours)} -> {painted(after, 'green', colours)}"
            lines.append(f"    {printable(field.path)}: {changed}")
        if most is not None and len(fields) > most:
            lines.append(f"    ... and {len(fields) - most} more; use --all-fields to show all")
    return "\n".join(lines)


def _plain(entry: ObjectRevision, moments: Moments | None) -> dict[str, Any]:
    return {
        "revision": entry.revision,
        "event": entry.event.value,
        "time": entry.time or None,
        **({} if moments is None else {"after": moments.after or None, "before": moments.before or None}),
        "authors": [author._asdict() for author in entry.authors],
        "fields": [
            {
                "path": field.path,
                **({} if field.before is MISSING else {"before": field.before}),
                **({} if field.after is MISSING else {"after": field.after}),
            }
            for field in entry.fields
        ],
    }
