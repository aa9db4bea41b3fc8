"""Provide shell completion for files, repositories, `live`, clusters, backups and Kubernetes objects (see
`kube_objects`).

Completion must be fast and silent, so errors are ignored and lookups time out after two seconds. The command itself
reports any error when it is run.
"""

from collections.abc import Callable, Sequence
from pathlib import Path

import click
from click.shell_completion import CompletionItem

from backstay.cli import invocation
from backstay.cli.commands.completion.command_line import Line, read_line
from backstay.findings.catalogue import catalogue
from backstay.runtime import file_status
lazy from backstay import errors
lazy from backstay.blobs.location import parse_location
lazy from backstay.cli.commands.completion import kube_objects
lazy from backstay.cli.options.backup_arguments import RepositoryArgument, SourceArgument
lazy from backstay.errors import BackstayError
lazy from backstay.policy.tiers import BUILT_IN
lazy from backstay.repository.lineage.catalogue import read_catalogue
lazy from backstay.resolve.repositories import Access, opened_repository
lazy from backstay.resolve.repository_names import look_up
lazy from backstay.runtime.workers import ThreadedWorkers
lazy from backstay.sources.open import LIVE
lazy from backstay.telemetry import SilentReporter

_SECONDS = 2.0
_WORDS = ("latest", "yesterday", "today")
_BACKUPS_SHOWN = 50

Offer = Callable[[Line], Sequence[str]]


def offer_names(command: click.Command) -> None:
    """Add shell completion to the parameters of `command` that take names or paths."""
    for parameter in command.params:
        offer, has_paths = _offer_for(parameter)
        if offer is not None or has_paths:
            parameter.shell_complete = _completing(command, offer, has_paths)  # type: ignore[method-assign, assignment]  # click has no other way


def _offer_for(parameter: click.Parameter) -> tuple[Offer | None, bool]:
    """Return the completion function for a parameter, and whether its value can also be a path."""
    shown = parameter.metavar or parameter.name or ""
    if "--cluster" in parameter.opts or "CLUSTER" in shown:
        return _clusters, False
    if "--tier" in parameter.opts:
        return _tiers, False
    if shown == "code":
        return _codes, False
    if "BACKUP" in shown and "REPO" not in shown:
        return _backups, False
    if (
        isinstance(parameter, SourceArgument)
        or shown in ("source", "SOURCE")
        or shown.startswith("FILE|DIRECTORY|REPO")
    ):
        return _sources, True
    if isinstance(parameter, RepositoryArgument) or shown in ("REPO", "[REPO]"):
        return _repositories, True
    if "--namespace" in parameter.opts:
        return kube_objects.namespaces, False
    if shown.startswith("A [B]"):
        return _compared, True
    if "TYPE" in shown or "RESOURCE" in shown or shown == "KIND":
        return kube_objects.kinds_and_names, False
    if shown == "NAME" and isinstance(parameter, click.Argument):
        return kube_objects.kinds_and_names, False
    return None, isinstance(parameter.type, click.Path) or "FILE" in shown or "DIR" in shown


def _completing(
    command: click.Command, offer: Offer | None, has_paths: bool
) -> Callable[[click.Context, str], list[CompletionItem]]:
    def complete(ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        found = _found(command, offer, ctx, incomplete) if offer is not None else []
        if has_paths and not found:
            return [CompletionItem(incomplete, type="file")]  # Let the shell complete the path.
        paths = _paths(incomplete) if has_paths else []
        return [CompletionItem(word) for word in dict.fromkeys([*found, *paths])]

    return complete


def _found(command: click.Command, offer: Offer, ctx: click.Context, incomplete: str) -> list[str]:
    known = ctx.find_object(invocation.Invocation)
    line = read_line(command, ctx, {} if known is None else known.environment, incomplete)
    names = ThreadedWorkers().work({"names": lambda: list(offer(line))}, _SECONDS)["names"]
    return [name for name in names if name.startswith(incomplete)] if isinstance(names, list) else []


def _paths(incomplete: str) -> list[str]:
    """Return the matching files in the current directory, because bash does not complete paths itself when it is given
    other suggestions.
    """
    hidden = incomplete.startswith(".")
    found = sorted(path for path in Path().iterdir() if path.name.startswith(incomplete))
    return [
        f"{path.name}/" if file_status.is_dir(path) else path.name
        for path in found
        if hidden or not path.name.startswith(".")
    ]


def _clusters(line: Line) -> list[str]:
    return list(line.configuration().clusters)


def _tiers(_line: Line) -> list[str]:
    return list(BUILT_IN)


def _codes(_line: Line) -> list[str]:
    return [*errors.catalogue(), *catalogue()]


def _repositories(line: Line) -> list[str]:
    return list(line.configuration().repositories)


def _sources(line: Line) -> list[str]:
    try:
        return [LIVE, *_repositories(line)]
    except BackstayError:
        return [LIVE]


def _compared(line: Line) -> list[str]:
    """Complete the sources and resource types in `kube diff A [B] [TYPE]...`."""
    return [*(_sources(line) if len(line.arguments) < 2 else ()), *(kube_objects.kinds(line) if line.arguments else ())]


def _backups(line: Line) -> list[str]:
    known = _repositories(line)
    source = next(word for word in line.words if word in known or file_status.is_file(Path(word) / "backstay.json"))
    named = look_up(source, "", line.environment, Path())
    location = source if named is None else named.entry.location
    if parse_location(location).scheme != "file":
        return list(_WORDS)
    access = Access.from_arguments((), line.environment, named=named)
    with opened_repository(location, access, SilentReporter()) as repository:
        points = read_catalogue(repository).points
    return [*_WORDS, *(point.id for point in points[-_BACKUPS_SHOWN:])]
