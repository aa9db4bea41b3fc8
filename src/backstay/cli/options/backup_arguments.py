"""The first argument of commands that read a backup. With a backstay.toml, it can be left out, or be an id from `list`.

    show ID                 ->  show REPO --at ID
    restore --to a.db       ->  restore REPO --to a.db
    kube get pods           ->  kube get REPO pods

Each class completes the line before click parses it, so the commands get a repository as if the user had typed it.
"""

import os
import re
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click

from backstay import errors
from backstay.cli.grammar import (
    END_OF_OPTIONS,
    CompletedArgument,
    TypedOption,
    Word,
    arguments_of,
    options_by_name,
    value_of,
)
from backstay.cli.invocation import Invocation
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import Named, configuration_file
lazy from backstay.config.parser import load
lazy from backstay.config.problems import nearest
lazy from backstay.kube.resources import Resources
lazy from backstay.resolve.default_repository import (
    configured_repositories,
    is_backup_name,
    is_latest,
    name_as_source,
    repository_of,
)
lazy from backstay.resolve.sources import Sources

IMPLIED_SOURCE = "backstay.implied_source"
"""The key in `click.Context.meta` for the name of the repository that stands for a SOURCE or REPO which was left out."""
ASKED_STATE = "backstay.asked_state"
"""The key in `click.Context.meta` for the `AskedState` of a command that reads the best of all copies."""
GUESSED_TYPE = "backstay.guessed_type"
"""The key in `click.Context.meta` for a first argument that was taken for a custom type, although it may be a misspelled SOURCE."""
_TYPE = r"[A-Za-z][A-Za-z0-9]*(?:\.[a-z0-9][a-z0-9-]*)*"
_CUSTOM_TYPE = re.compile(rf"(?P<types>{_TYPE}(?:,{_TYPE})*)(?P<name>/[^/@]+)?")
_FILE_SUFFIX = re.compile(r"\.(?:db|snap|snapshot|etcd|bak|backup|age|gz|tgz|zst|xz|bz2|zip|tar)$")


class AskedState(NamedTuple):
    """The arguments of `Sources.of_all_copies`. A typed --at replaces `at`."""

    at: str
    accepts_older: bool = True


class RepositoryArgument(CompletedArgument):
    """REPO. With `takes_first`, the default is the first repository even if some clusters do not use it."""

    def __init__(self, *args: Any, takes_first: bool = False, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self._takes_first = takes_first

    def complete(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        arguments, at = arguments_of(words), options_by_name(ctx.command.params).get("--at")
        if at is not None and 0 < len(arguments) <= 2 and _names_backup(ctx, words, arguments):
            if (other := value_of("--at", words)) is not None:
                raise click.UsageError(
                    f"two backups were specified: `{arguments[-1]}` as an argument and `{other}` with --at",
                    ctx,
                )
            words = list(words)
            del words[max(index for index, word in enumerate(words) if word == arguments[-1])]
            words, arguments = [TypedOption(at, "--at", arguments[-1]), *words], arguments[:-1]
        if arguments or not (repositories := _repositories(ctx, words)):
            return words
        name = _repository(ctx, words, repositories, or_first=self._takes_first).entry.name
        ctx.meta[IMPLIED_SOURCE] = name
        return [name, *words]


class CopiesArgument(CompletedArgument):
    """REPO of a command that otherwise works on all copies. It is then empty, and it may also name plain files.

    `most_following` arguments can come after it; None for any number.
    """

    def __init__(self, *args: Any, most_following: int | None = 0, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self._most_following = most_following

    def complete(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        arguments = arguments_of(words)
        if arguments[:1] == [""]:  # or a script with an unset variable would change all copies
            raise click.UsageError("The first argument is empty. Is a shell variable unset?", ctx)
        if self._most_following is not None and len(arguments) > self._most_following:
            return words
        others = (other for other in ctx.command.params if other is not self)
        following = sum(isinstance(other, click.Argument) and other.required for other in others)
        may_be_directory = len(arguments) > following  # in `revoke cp2`, a directory cp2 is no repository
        if arguments and ("/" in arguments[0] or (may_be_directory and os.path.isdir(arguments[0]))):
            return words
        names = _configured_names(ctx, words)
        is_left_out = names and not names.intersection(arguments[:1])
        return ["", *words] if is_left_out else words


class SourceArgument(CompletedArgument):
    """SOURCE. With `before_type`, the next argument may be a Kubernetes type, which shows that SOURCE was left out.

    With `before_command`, the words after `--` are a command, and never SOURCE. With `before_text`, a single argument is a text.
    A command `with_archive` searches the history itself, so it cannot fall back to an older state if a key is missing.
    """

    def __init__(
        self,
        *args: Any,
        before_type: bool = False,
        before_command: bool = False,
        before_text: bool = False,
        with_archive: bool = False,
        **attributes: Any,
    ) -> None:
        super().__init__(*args, **attributes)
        self._before_text = before_text
        self._with_archive = with_archive
        self._before_type, self._before_command = before_type, before_command

    def complete(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        if not self._before_command or END_OF_OPTIONS not in words:
            return self._completed(ctx, words)
        end = words.index(END_OF_OPTIONS)
        own = self._completed(ctx, words[:end])
        return [*own, *words[end:]] if arguments_of(own) else own

    def _completed(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        arguments, cluster = arguments_of(words), value_of("--cluster", words)
        if arguments and is_latest(arguments[0]) and _names_backup(ctx, words, arguments[:1]):
            ctx.meta[ASKED_STATE] = AskedState(arguments[0], accepts_older=False)
            if not cluster:
                return words
            # The source is opened without regard to --cluster, which decides where `latest` is.
            named = repository_of(arguments[0], _repositories(ctx, words), _access(ctx, words), cluster)
            place = words.index(arguments[0])
            return [*words[:place], f"{name_as_source(named)}@{arguments[0]}", *words[place + 1 :]]
        if arguments and not self._is_left_out(ctx, arguments, words):
            return words
        repositories = _repositories(ctx, words)
        if not repositories or any(named.entry.name in arguments[:1] for named in repositories):
            return words
        name = ctx.meta[IMPLIED_SOURCE] = name_as_source(_repository(ctx, words, repositories))
        with_archive = self._with_archive or (self._before_text and _has_option("--history", words))
        at = "latest" if _has_option("--missing-in", words) else ""  # SOURCE is the older side of a comparison
        ctx.meta[ASKED_STATE] = AskedState(at, accepts_older=not with_archive)
        return [name, *words]

    def _is_left_out(self, ctx: click.Context, arguments: list[str], words: list[Word]) -> bool:
        """Whether the first of `arguments` cannot be SOURCE, unless backstay.toml has a repository of that name."""
        if os.path.lexists(arguments[0]):
            return False
        has_condition = any(value_of(option, words) for option in ("--label", "--field", "--jsonpath"))
        is_text = self._before_text and len(arguments) == 1 and not has_condition
        if is_text or not self._before_type:
            return is_text
        return is_type(arguments[0]) or begins_with_custom_type(ctx, arguments, lambda: _configured_names(ctx, words))


def implied_repository() -> str:
    """The name of the repository that the running command has chosen; empty if the user has named one."""
    return str(click.get_current_context().meta.get(IMPLIED_SOURCE, ""))


def copies_argument(*, most_following: int | None = 0, **attributes: Any) -> Callable[[CommandBody], CommandBody]:
    """Add the argument REPO to a `repository_command` that uses `RepositoryCall.all_copies`."""
    return click.argument(
        "repository", cls=CopiesArgument, metavar="[REPO]", most_following=most_following, **attributes
    )


def source_argument(**kind: bool) -> Callable[[CommandBody], CommandBody]:
    """Add the argument SOURCE, of the `kind` that `SourceArgument` explains; the function gets `source`."""
    argument = click.argument("source", cls=SourceArgument, metavar="[SOURCE]", **kind)
    return lambda function: attach(argument(function), [], Family("source", _in_best_copy))


def _in_best_copy(*, source: str, sources: Sources) -> str:
    return sources.in_best_copy(source)


def _has_option(name: str, words: list[Word]) -> bool:
    return any(isinstance(word, TypedOption) and name in word.option.opts for word in words)


def _names_backup(ctx: click.Context, words: list[Word], arguments: list[str]) -> bool:
    """Whether the last of `arguments` is a backup. A single argument may also be a repository with such a name."""
    if not is_backup_name(arguments[-1]):
        return False
    if len(arguments) > 1:
        return True
    names = [named.entry.name for named in _repositories(ctx, words)]
    return bool(names) and arguments[0] not in names


def is_type(word: str) -> bool:
    """Whether `word` begins with a built-in type, as `pods`, `deploy,svc` and `cm/app` do."""
    if not (found := re.match(r"[A-Za-z][A-Za-z0-9.]*(?=$|[,/])", word)) or found[0] == "live":
        return False
    return found[0] == "all" or Resources().find(found[0]) is not None


def begins_with_custom_type(
    ctx: click.Context, arguments: Sequence[str], places: Callable[[], Collection[str]]
) -> bool:
    """Check whether the first argument can only be a custom type or TYPE/NAME. `places` returns the names in backstay.toml.

    The types of a source are unknown until it is opened, so this rules out everything that looks like a source instead.
    """
    word = arguments[0]
    found = _CUSTOM_TYPE.fullmatch(word)
    if found is None or word == "live" or is_backup_name(word) or os.path.lexists(word):
        return False
    if _FILE_SUFFIX.search(word) or (found["name"] and os.path.isdir(found["types"])):
        return False
    if not found["name"] and any(map(is_type, arguments[1:2])):  # as in `kube get nas pods`
        return False
    if not (names := places()) or word in names:
        return False
    if not found["name"] and nearest(word, [*names, "live"]):
        return False
    ctx.meta[GUESSED_TYPE] = word
    return True


def _access(ctx: click.Context, words: list[Word]) -> Access:
    environment = (ctx.find_object(Invocation) or Invocation()).environment
    return Access.from_arguments((), environment, config=value_of("--config", words) or "")


def _configured_names(ctx: click.Context, words: list[Word]) -> set[str]:
    access = _access(ctx, words)
    try:
        file = configuration_file(access.config, access.environment, Path())
    except errors.ConfigurationNotFound:
        return set()
    return set() if file is None else set(load(file).repositories)


def _repositories(ctx: click.Context, words: list[Word]) -> list[Named]:
    access = _access(ctx, words)
    try:
        return configured_repositories(access.config, access.environment)
    except errors.ConfigurationNotFound:
        return []


def _repository(ctx: click.Context, words: list[Word], repositories: list[Named], *, or_first: bool = False) -> Named:
    backup, cluster = value_of("--at", words) or "", value_of("--cluster", words) or ""
    return repository_of(backup, repositories, _access(ctx, words), cluster, or_first=or_first)
