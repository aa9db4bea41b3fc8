"""The history of objects: `backstay kube history` for one object, `backstay kube trace` also for the objects that it owns."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any

import click

from backstay import errors
from backstay.cli.call import Call, own_command
from backstay.cli.kube.asking import ask
from backstay.cli.kube.options import KubeSettings, kube_options
from backstay.cli.kube.progress import awaited
from backstay.cli.options.shared import Duration, Format
from backstay.cli.render.terminal import wants_colours
from backstay.errors import ExitStatus

if TYPE_CHECKING:
    from backstay.cli.render.plain import Plain
    from backstay.kube.objects import Objects
    from backstay.kube.objects.moments import Moments
    from backstay.kube.tracing.biography import Chapter
    from backstay.kube.tracing.story import Step
    from backstay.values import Revision


_SHOWN_FIELDS = 12
_COLOURS = {"created": "green", "changed": "yellow", "deleted": "red"}


@own_command(
    examples="""
    backstay kube history backup.db deployment web -n production
    backstay kube history /var/lib/etcd configmap/app-config
    backstay kube history live /registry/services/default/web -o json
    """
)
@kube_options
@click.option("--namespace", "-n", help="The namespace; `default` unless given.")
@click.option("--all-fields", is_flag=True, help="Show all changed fields.")
@click.option("--show-secrets", is_flag=True, help="Show the values of Secrets too.")
@click.option("--limit", type=click.IntRange(min=1), help="Only this many of the newest revisions.")
@click.argument("source")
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

    The authors come from `metadata.managedFields`. etcd stores no time for a deletion, so it is estimated from the Leases and
    Events before and after it. If compaction has removed older revisions, the first line has `found` instead of `created`. You
    can also name a deleted object.
    """
    from backstay.kube.objects.moments import moments_around
    from backstay.kube.tracing.biography import chapters

    with kube.open(source, call.reporting) as objects, call.reporting.waiting("reading"):
        key = _key(words, objects, namespace)
        past = ((version.revision, version.object) for version in objects.versions(key))
        found = list(chapters(past, show_secrets=show_secrets))
        if not found:
            what, where = f"{' '.join(words)} has no stored revision", f"revision {objects.revision}"
            raise errors.OBJECT_NOT_FOUND.error(what, where=where)
        found = found[-limit:] if limit else found
        deleted = moments_around(objects, (chapter.revision for chapter in found if chapter.object is None))
    call.show(
        [_plain(chapter, deleted.get(chapter.revision)) for chapter in found],
        lambda: _text(found, deleted, most=None if all_fields else _SHOWN_FIELDS),
    )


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


def _text(found: list[Chapter], deleted: Mapping[Revision, Moments], *, most: int | None) -> str:
    from backstay.cli.render.object_changes import painted, value_text
    from backstay.cli.render.tables import printable

    colours = wants_colours()
    lines = []
    for chapter in found:
        who = ", ".join(str(author) for author in chapter.authors)
        facts = [
            f"revision {chapter.revision}",
            chapter.event.value,
            chapter.time or str(deleted.get(chapter.revision, "")),
            f"by {who}" if who else "",
        ]
        sentence = printable("  ".join(fact for fact in facts if fact))
        lines.append(painted(sentence, _COLOURS.get(chapter.event.value, ""), colours))
        for field in chapter.fields[:most]:
            before, after = value_text(field.before), value_text(field.after)
            changed = f"{painted(before, 'red', colours)} -> {painted(after, 'green', colours)}"
            lines.append(f"    {printable(field.path)}: {changed}")
        if most is not None and len(chapter.fields) > most:
            lines.append(f"    ... and {len(chapter.fields) - most} more; --all-fields shows all")
    return "\n".join(lines)


def _plain(chapter: Chapter, moments: Moments | None) -> dict[str, Any]:
    from backstay.kube.compare import MISSING

    return {
        "revision": chapter.revision,
        "event": chapter.event.value,
        "time": chapter.time or None,
        **({} if moments is None else {"after": moments.after or None, "before": moments.before or None}),
        "authors": [author._asdict() for author in chapter.authors],
        "fields": [
            {
                "path": field.path,
                **({} if field.before is MISSING else {"before": field.before}),
                **({} if field.after is MISSING else {"after": field.after}),
            }
            for field in chapter.fields
        ],
    }


_TRACE_COLOURS = {"created": "green", "deleted": "red", "changed": "yellow", "found": "cyan"}


@own_command(
    examples="""
    backstay kube trace live deployment web -n shop
    backstay kube trace live pod web-5f7d -n shop --for 2m --until ready
    backstay kube trace backup.db deployment web -n shop
    backstay kube trace live job nightly --until ready -o json
    """
)
@kube_options
@click.option("--namespace", "-n", default="default", show_default=True, help="The namespace of the object.")
@click.option(
    "--for", "duration", type=Duration(), metavar="DURATION", help="How long to watch, if the source is `live`."
)
@click.option(
    "--until",
    type=click.Choice(["ready", "deleted"]),
    help="With `live`: stop watching when the object is ready, or deleted; the exit status is 3 if that does not happen.",
)
@click.argument("source")
@click.argument("kind", metavar="KIND")
@click.argument("name", metavar="NAME")
def trace(
    call: Call,
    *,
    source: str,
    kind: str,
    name: str,
    namespace: str,
    duration: str | None,
    until: str | None,
    kube: KubeSettings,
) -> int | None:
    """Follow an object, what it owns, and the Events about them: every revision, who wrote it, and what changed.

    With `live` it continues until --for, --until or Ctrl-C ends it, and the object need not exist yet. Other sources show all
    stored revisions since the last compaction.
    """
    from backstay.assembly.connection_settings import duration_seconds
    from backstay.kube.tracing.source import new_steps, stored_steps
    from backstay.kube.tracing.story import Story, is_ready
    from backstay.kube.values import Identity
    from backstay.sources.live import LiveSource

    plain: list[Plain] = []
    is_reached = False
    with kube.open(source, call.reporting) as objects:
        resource = objects.find(kind)
        scope = namespace if resource.namespaced else ""
        wanted = Identity(resource.group, "", resource.resource, resource.kind, scope, name)
        story = Story(wanted)
        if isinstance(objects.source, LiveSource):
            seconds = duration_seconds(duration) if duration else None
            steps = new_steps(objects.source, objects, story, wanted, seconds=seconds)
            call.reporting.note(f"watching {wanted} since revision {objects.revision}")
        else:
            steps = stored_steps(objects, story, wanted)
        with closing(steps):
            # Show no progress for a running etcd, because its next change may come much later.
            told_now = steps if isinstance(objects.source, LiveSource) else awaited(steps, call.reporting, "reading")
            for step in told_now:
                if call.output is Format.TABLE:
                    click.echo(_line(step), color=wants_colours())
                elif call.output is Format.JSON:
                    _print_json(step)
                else:
                    plain.append(_event_plain(step))
                is_reached = (until == "ready" and is_ready(story.root)) or (until == "deleted" and story.was_deleted)
                if is_reached:
                    break
    if call.output is Format.YAML:
        call.show(plain, lambda: "")
    return ExitStatus.WARNINGS if until and not is_reached else None


def _line(step: Step) -> str:
    from backstay.cli.render.object_changes import painted
    from backstay.cli.render.tables import printable

    name = f"{step.identity.kind or step.identity.resource} {step.identity.name}"
    by = ", ".join(dict.fromkeys(str(author) for author in step.authors))
    what = painted(step.event, _TRACE_COLOURS[step.event], wants_colours())
    details = f": {printable('; '.join(step.details))}" if step.details else ""
    return f"{step.revision:>8}  {printable(step.time or '-'):<20}  {printable(name)} {what}{details}" + (
        f"  [{printable(by)}]" if by else ""
    )


def _print_json(step: Step) -> None:
    from backstay.cli.render.plain import json_text

    click.echo(json_text(_event_plain(step), pretty=False))


def _event_plain(step: Step) -> dict[str, Plain]:
    return {
        "revision": step.revision,
        "time": step.time,
        "kind": step.identity.kind,
        "namespace": step.identity.namespace,
        "name": step.identity.name,
        "event": step.event,
        "details": list(step.details),
        "by": [author.manager for author in step.authors],
    }
