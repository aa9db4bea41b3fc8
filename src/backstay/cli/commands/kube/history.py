"""`backstay kube history`: every stored revision of one object."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from backstay import errors
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Format
from backstay.cli.output.terminal import painted, wants_colours
from backstay.kube.resource_arguments import ask
from backstay.resolve.kube_settings import KubeSettings

if TYPE_CHECKING:
    from backstay.kube.history.revisions import ObjectRevision
    from backstay.kube.objects import Objects
    from backstay.kube.objects.revision_times import Moments
    from backstay.text.values import Revision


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
@click.option("--namespace", "-n", help="The namespace. Default: `default`.")
@click.option("--all-fields", is_flag=True, help="Show all changed fields.")
@click.option("--show-secrets", is_flag=True, help="Show the values of Secrets too.")
@click.option("--limit", type=click.IntRange(min=1), help="Only this many of the newest revisions.")
@source_argument(before_type=True)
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
    """Show every revision of one object that SOURCE still stores, oldest first; for a repository, also those of earlier backups.

    The authors come from `metadata.managedFields`. etcd does not store when an object was deleted, so backstay estimates that
    from the timestamps of Leases and Events at nearby revisions. If compaction has removed the first revision, the first line
    says `found` instead of `created`. You can also name a deleted object.
    """
    from backstay.kube.history.revisions import revisions_of
    from backstay.kube.objects.revision_times import moments_around

    with kube.open(source, call.reporting) as objects, call.reporting.waiting("reading"):
        key = _key(words, objects, namespace)
        past = ((version.revision, version.object) for version in objects.versions(key))
        found = list(revisions_of(past, show_secrets=show_secrets))
        if not found:
            what, where = f"{' '.join(words)} has no stored revision", f"revision {objects.revision}"
            raise errors.OBJECT_NOT_FOUND.error(what, where=where)
        found = found[-limit:] if limit else found
        deleted = moments_around(objects, (entry.revision for entry in found if entry.object is None))
    with HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets:
        for entry in found:
            secrets.count(entry.object if entry.fields else None)
        if call.output is Format.TABLE:  # `show` would escape the colours
            click.echo(_text(found, deleted, most=None if all_fields else _SHOWN_FIELDS), color=wants_colours())
        else:
            call.show([_plain(entry, deleted.get(entry.revision)) for entry in found], lambda: "")


def _key(words: tuple[str, ...], objects: Objects, namespace: str | None) -> bytes:
    """The key of the object, which may be deleted."""
    question = ask(words, objects, namespace=namespace, everywhere=False)
    if not question.is_single:
        raise errors.USAGE.error(
            "the command shows the history of only one object",
            next_step="name one object: TYPE NAME, TYPE/NAME or its key",
        )
    request = question.requests[0]
    if request.resource is not None:
        where = question.namespace or ""
        keys = [
            objects.layout.key(request.resource, request.name, where, prefix=prefix)
            for prefix in objects.layout.prefixes
        ]
    else:
        keys = list(objects.layout.candidates(request.key))
    return next((key for key in keys if next(objects.versions(key), None) is not None), keys[0])


def _text(found: list[ObjectRevision], deleted: Mapping[Revision, Moments], *, most: int | None) -> str:
    from backstay.cli.output.object_changes import value_text
    from backstay.cli.output.tables import printable

    colours = wants_colours()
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
        for field in entry.fields[:most]:
            before, after = value_text(field.before), value_text(field.after)
            changed = f"{painted(before, 'red', colours)} -> {painted(after, 'green', colours)}"
            lines.append(f"    {printable(field.path)}: {changed}")
        if most is not None and len(entry.fields) > most:
            lines.append(f"    ... and {len(entry.fields) - most} more; --all-fields shows all")
    return "\n".join(lines)


def _plain(entry: ObjectRevision, moments: Moments | None) -> dict[str, Any]:
    from backstay.kube.compare import MISSING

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
