"""Recognises a command line of etcdctl that would be an error for backstay's own commands. It then runs as `backstay ctl`.

    put a 1, member list    backstay has no such command
    get a, get / --prefix   backstay's `get` needs SOURCE and KEY, and has no such option
    check perf              there is no repository of that name

`get a b` stays backstay's: if a mistyped SOURCE were read as a range of keys, the command would succeed with a wrong answer.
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
"""The key in `click.Context.meta` which says that the user has left out the word `ctl`."""


def is_for_ctl(ctx: click.Context, words: Sequence[str], own: click.Command | None) -> bool:
    """`words` begin with the name of a command, and `own` is backstay's command of that name."""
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
    """What to tell a user of kubectl who has typed `backstay get pods`; empty for any other call of `ctl get`."""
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
    """The words that are not options or their values; None if `command` lacks one of the options."""
    read = list(read_words(words, options_by_name(command.params)))
    is_wrong = any(
        isinstance(word, UnknownOption) or (isinstance(word, TypedOption) and word.lacks_value) for word in read
    )
    return None if is_wrong else arguments_of(read)


def _is_source(ctx: click.Context, word: str) -> bool:
    """Whether `word` names something with keys. An ordinary directory does not: `/` is the most common prefix."""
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
