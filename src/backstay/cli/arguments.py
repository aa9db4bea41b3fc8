"""Refuses mistakes in a command line that click would accept, before click parses it. `hints.py` explains click's own errors.

--reason $REASON --dry-run        the variable is not set, so click would take `--dry-run` as the reason
–endpoints=http://...             a long dash, copied from a web page: click would take the word as a file name
backup create                     a command of velero: click would take the verb as a repository
--cluster eu --cluster us         only the last cluster counts: a warning, because scripts replace an option in this way
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from itertools import pairwise

import click

_OTHER_DASHES = re.compile(r"[\u2010-\u2015\u2212]+([A-Za-z][\w-]*)")
_VELERO = {
    "backup": {
        "now": "backstay run --now", "start": "backstay run --now", "all": "backstay run --now",
        "create": "backstay backup REPO --tag NAME", "list": "backstay list", "get": "backstay list",
        "describe": "backstay show REPO --at NAME", "logs": "backstay status", "status": "backstay status",
        "delete": "backstay retention plan REPO", "download": "backstay restore REPO --to FILE",
        "restore": "backstay restore REPO --to FILE",
    },
    "restore": {
        "create": "backstay restore REPO --at NAME --to DIR/", "list": "backstay list", "get": "backstay status",
        "describe": "backstay status",
    },
}  # fmt: skip
"""Velero has a verb behind the noun, and others have a word such as `now`. backstay would take it as the name of a repository."""


def check_arguments(ctx: click.Context, parameters: Sequence[click.Parameter], arguments: Sequence[str]) -> None:
    """Raise `click.UsageError` for a mistake that click would accept."""
    _refuse_velero(ctx, arguments)
    _check_options(parameters, arguments)


def _refuse_velero(ctx: click.Context, arguments: Sequence[str]) -> None:
    """Refuse `backup get` and similar commands of velero, unless a file has the name of the verb. Raises `click.UsageError`."""
    verb = arguments[0] if arguments else ""
    if (meant := _VELERO.get(ctx.info_name or "", {}).get(verb)) and not os.path.lexists(verb):
        raise click.UsageError(f"{verb!r} is not a repository. Did you mean `{meant}`?", ctx)


def _check_options(parameters: Sequence[click.Parameter], arguments: Sequence[str]) -> None:
    """Refuse an option whose value is the next option, and options that begin with a long dash. Raises `click.UsageError`."""
    options = [parameter for parameter in parameters if isinstance(parameter, click.Option)]
    valued = {name for option in options if not option.is_flag and option.type.name != "bool" for name in option.opts}
    known = {name for option in options for name in option.opts}
    if "--cluster" in valued:  # in `ctl`, it is a flag
        _warn_of_two_clusters(arguments)
    words = iter(arguments)
    for word in words:
        if word == "--":
            return
        if (found := _OTHER_DASHES.match(word)) and (meant := _option(found[1], known)):
            raise click.UsageError(
                f"`{word}` begins with a special character that only looks like a hyphen: type {meant}"
            )
        if word in valued and (value := next(words, "")).startswith("--") and value.partition("=")[0] in known:
            raise click.BadOptionUsage(
                word, f"{word} has no value, because the next word is the option {value}. Is a variable not set?"
            )


def _warn_of_two_clusters(arguments: Sequence[str]) -> None:
    """Warn of `--cluster a --cluster b`: click uses only the last one. An error would end the backups of this cluster too."""
    typed = arguments[: arguments.index("--")] if "--" in arguments else arguments
    named = {following for word, following in pairwise(typed) if word == "--cluster"}
    named |= {word.partition("=")[2] for word in typed if word.startswith("--cluster=")}
    if len(named) > 1:
        said = "of several --cluster, only the last one counts: run the command once for each cluster"
        click.echo(f"warning: {said}", err=True)


def _option(name: str, known: set[str]) -> str:
    return next((spelling for spelling in (f"--{name}", f"-{name}") if spelling in known), "")
