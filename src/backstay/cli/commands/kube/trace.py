"""The `backstay kube trace` command, which follows the changes to an object and to the objects that it owns."""

from contextlib import closing

import click

from backstay.cli.commands.kube.options import kube_options
from backstay.cli.commands.kube.progress import awaited
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Duration, Format
from backstay.cli.output.terminal import terminal_text, wants_colours
from backstay.errors import ExitStatus
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.cli.output.json_yaml import Plain, json_text
lazy from backstay.cli.output.tables import printable
lazy from backstay.cli.output.terminal import painted
lazy from backstay.kube.history.source import new_steps, stored_steps
lazy from backstay.kube.history.trace import Step, Story, is_ready
lazy from backstay.kube.objects import Choice
lazy from backstay.kube.values import Identity
lazy from backstay.resolve.connection_options import duration_seconds
lazy from backstay.sources.live import LiveSource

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
    "--for",
    "duration",
    type=Duration(),
    metavar="DURATION",
    help="How long to keep watching when tracing the running cluster (`live`).",
)
@click.option(
    "--until",
    type=click.Choice(["ready", "deleted"]),
    help="Stop tracing the running cluster (`live`) once the object is ready or deleted. The exit status is 3 if the "
    "trace ends before this condition is met.",
)
@source_argument(before_type=True)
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
    """Follow an object, the objects that it owns and their Events, showing the author and changes of each revision.

    With `live`, the command keeps watching until the --for duration elapses, the --until condition is met or you press
    Ctrl-C. The object does not have to exist yet. For other sources, it shows all revisions stored since the last compaction.
    """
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
            ends = [f"it is {until}"] * bool(until) + [f"{duration} have passed"] * bool(duration)
            end = " or ".join([*ends, "you press Ctrl-C"])
            call.reporting.note(f"watching {wanted} for changes after revision {objects.revision} until {end}")
            if any(objects.objects(Choice(resource, scope or None, name))):
                call.reporting.note(
                    "the object already exists, so only new changes are shown; use `backstay kube history` to see "
                    "earlier changes"
                )
        else:
            steps = stored_steps(objects, story, wanted)
        with closing(steps):
            # Do not show progress when watching a running etcd, because the next change may not arrive for a long time.
            current_steps = (
                steps if isinstance(objects.source, LiveSource) else awaited(steps, call.reporting, "reading")
            )
            for step in current_steps:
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
    name = f"{step.identity.kind or step.identity.resource} {step.identity.name}"
    by = ", ".join(dict.fromkeys(str(author) for author in step.authors))
    what = painted(step.event, _TRACE_COLOURS[step.event], wants_colours())
    details = f": {printable('; '.join(step.details))}" if step.details else ""
    return f"{step.revision:>8}  {printable(step.time or '-'):<20}  {printable(name)} {what}{details}" + (
        f"  [{printable(by)}]" if by else ""
    )


def _print_json(step: Step) -> None:
    click.echo(terminal_text(json_text(_event_plain(step), pretty=False)))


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
