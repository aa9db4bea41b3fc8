"""Recognises etcdctl command lines that would be invalid as backstay commands, so that they can be run as
`backstay ctl`.

    put a 1, member list    backstay has no such command
    get a, get / --prefix   backstay's `get` requires SOURCE and KEY, and has no --prefix
    check perf              there is no repository named `perf`

`get a b` is still handled by backstay's `get`. If a mistyped SOURCE were treated as a key range, the command would
succeed with the wrong result.
"""

import os
from collections.abc import Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.cli.grammar import TypedOption, UnknownOption, arguments_of, options_by_name, read_words
from backstay.cli.invocation import Invocation
from backstay.errors.suggest import OWN, suggest
lazy from backstay.cli.commands.ctl.command_table import command
lazy from backstay.cli.options.backup_arguments import is_type
lazy from backstay.repository.object_names import DESCRIPTION
lazy from backstay.resolve.repository_names import look_up
lazy from backstay.sources.open import LIVE

WITHOUT_CTL = "backstay.without_ctl"
"""The `click.Context.meta` key that indicates that the user omitted `ctl` from the command line."""


def is_for_ctl(ctx: click.Context, words: Sequence[str], own: click.Command | None) -> bool:
    """Check whether a command line should be run as `backstay ctl`. `words` starts with the command name, and `own` is
    the backstay command with that name, if any.
    """
    name, *rest = words
    if own is None:
        return name in _ctl().list_commands(ctx)
    if name == "check":
        return bool(rest) and rest[0] in ("perf", "datascale") and not _is_source(ctx, rest[0])
    if name != "get":
        return False
    arguments = _arguments(own, rest)
    if arguments is not None and len(arguments) != 1:
        return False
    keys = _arguments(_ctl().get_command(ctx, name) or own, rest)
    return keys is not None and bool(keys) and not _is_source(ctx, keys[0])


def hint_for_missing_key(key: str) -> str:
    """Return a hint for a user who typed a kubectl-style command such as `backstay get pods`, or an empty string for
    any other use of `ctl get`.
    """
    if not click.get_current_context().meta.get(WITHOUT_CTL):
        return ""
    if not is_type(key):
        return ""
    return (
        f"the key `{key}` does not exist in etcd; to list Kubernetes objects, run "
        f"`{suggest(OWN, 'backstay kube get live {}', key)}`"
    )


def _ctl() -> click.Group:
    return command


def _arguments(command: click.Command, words: Sequence[str]) -> list[str] | None:
    """Return the positional arguments in `words`, or None if an option is unknown to `command` or is missing its value."""
    read = list(read_words(words, options_by_name(command.params)))
    is_wrong = any(
        isinstance(word, UnknownOption) or (isinstance(word, TypedOption) and word.lacks_value) for word in read
    )
    return None if is_wrong else arguments_of(read)


def _is_source(ctx: click.Context, word: str) -> bool:
    """Check whether `word` refers to a source of etcd data, such as a snapshot or repository, rather than to an etcd
    key. An ordinary directory does not count as a source, because `/` is both a directory and the most common key
    prefix.
    """
    location = word.partition("@")[0]
    if location == LIVE or "://" in word or os.path.isfile(word):
        return True
    if location and any(os.path.exists(os.path.join(location, part)) for part in (DESCRIPTION, "member", "snap/db")):
        return True
    invocation = ctx.find_object(Invocation)
    try:
        return look_up(location, "", invocation.environment if invocation else {}, Path()) is not None
    except errors.BackstayError, OSError:
        return False
