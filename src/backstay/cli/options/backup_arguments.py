"""Handles the first argument of commands that read a backup. If a backstay.toml exists, the user can omit the argument
or pass a backup ID from `backstay list`.

    show ID                 ->  show REPO --at ID
    restore --to a.db       ->  restore REPO --to a.db
    kube get pods           ->  kube get REPO pods

The argument classes insert the repository into the command line before click parses it, so commands receive it as if
the user had specified it.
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
"""The `click.Context.meta` key for the name of the repository that was inferred for an omitted SOURCE or REPO."""
ASKED_STATE = "backstay.asked_state"
"""The `click.Context.meta` key for the restore point that the user requested (an `AskedState`). Commands use it to
choose which of the configured repositories to read.
"""
GUESSED_TYPE = "backstay.guessed_type"
"""The `click.Context.meta` key for the first argument, if it was interpreted as a custom resource type. It may actually
be a misspelled SOURCE.
"""
_TYPE = r"[A-Za-z][A-Za-z0-9]*(?:\.[a-z0-9][a-z0-9-]*)*"
_CUSTOM_TYPE = re.compile(rf"(?P<types>{_TYPE}(?:,{_TYPE})*)(?P<name>/[^/@]+)?")
_FILE_SUFFIX = re.compile(r"\.(?:db|snap|snapshot|etcd|bak|backup|age|gz|tgz|zst|xz|bz2|zip|tar)$")


class AskedState(NamedTuple):
    """The restore point that a command needs, which is passed to `Sources.of_all_copies` to select a repository. The
    `at` field is only a default, and the user's `--at` option overrides it.
    """

    at: str
    accepts_older: bool = True


class RepositoryArgument(CompletedArgument):
    """The REPO argument. If `takes_first` is true, an omitted argument can fall back to the first configured
    repository, even if it does not store the backups of every cluster.
    """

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
    """The optional REPO argument of a command that operates on all repositories by default. Its value is empty if it is
    omitted. It can also specify a destination that stores plain files.

    `most_following` is the maximum number of arguments that can follow it, or None for no limit.
    """

    def __init__(self, *args: Any, most_following: int | None = 0, **attributes: Any) -> None:
        super().__init__(*args, **attributes)
        self._most_following = most_following

    def complete(self, ctx: click.Context, words: list[Word]) -> list[Word]:
        arguments = arguments_of(words)
        # Reject an empty argument, because an unset variable in a script would otherwise make the command modify all
        # repositories.
        if arguments[:1] == [""]:
            raise click.UsageError("The first argument is empty. Is a shell variable unset?", ctx)
        if self._most_following is not None and len(arguments) > self._most_following:
            return words
        others = (other for other in ctx.command.params if other is not self)
        following = sum(isinstance(other, click.Argument) and other.required for other in others)
        # Treat the first argument as a repository directory only if the required arguments can be filled without it.
        # For example, `cp2` in `revoke cp2` is the required host name, even if a directory with that name exists.
        may_be_directory = len(arguments) > following
        if arguments and ("/" in arguments[0] or (may_be_directory and os.path.isdir(arguments[0]))):
            return words
        names = _configured_names(ctx, words)
        is_left_out = names and not names.intersection(arguments[:1])
        return ["", *words] if is_left_out else words


class SourceArgument(CompletedArgument):
    """The SOURCE argument, which may be omitted if a backstay.toml exists.

    Three options describe what follows SOURCE, so that its omission can be detected:

    * `before_type`: a Kubernetes resource type. If the first argument is a type, SOURCE was omitted.
    * `before_command`: a command to run. The words after `--` are never treated as SOURCE.
    * `before_text`: a search text. If there is only one argument, it may be that text rather than SOURCE.

    Set `with_archive` if the command searches the revision history itself. Such a command cannot fall back to older
    data if a decryption key is missing.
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
            # Resolve `latest` to a repository now, because the choice depends on --cluster and the code that later
            # opens the source ignores that option.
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
        # With --missing-in, SOURCE is the older side of a comparison.
        at = "latest" if _has_option("--missing-in", words) else ""
        ctx.meta[ASKED_STATE] = AskedState(at, accepts_older=not with_archive)
        return [name, *words]

    def _is_left_out(self, ctx: click.Context, arguments: list[str], words: list[Word]) -> bool:
        """Check whether the user appears to have omitted the SOURCE argument. The caller must still check that the
        first argument is not the name of a repository in backstay.toml.
        """
        if os.path.lexists(arguments[0]):
            return False
        has_condition = any(value_of(option, words) for option in ("--label", "--field", "--jsonpath"))
        is_text = self._before_text and len(arguments) == 1 and not has_condition
        if is_text or not self._before_type:
            return is_text
        return is_type(arguments[0]) or begins_with_custom_type(ctx, arguments, lambda: _configured_names(ctx, words))


def implied_repository() -> str:
    """Return the name of the repository that was selected automatically, or an empty string if the user specified one."""
    return str(click.get_current_context().meta.get(IMPLIED_SOURCE, ""))


def copies_argument(*, most_following: int | None = 0, **attributes: Any) -> Callable[[CommandBody], CommandBody]:
    """Add the optional REPO argument to a `repository_command` that uses `RepositoryCall.all_copies`."""
    return click.argument(
        "repository", cls=CopiesArgument, metavar="[REPO]", most_following=most_following, **attributes
    )


def source_argument(**kind: bool) -> Callable[[CommandBody], CommandBody]:
    """Add the SOURCE argument, which the command receives as `source`. See `SourceArgument` for the keyword arguments."""
    argument = click.argument("source", cls=SourceArgument, metavar="[SOURCE]", **kind)
    return lambda function: attach(argument(function), [], Family("source", _in_best_copy))


def _in_best_copy(*, source: str, sources: Sources) -> str:
    return sources.in_best_copy(source)


def _has_option(name: str, words: list[Word]) -> bool:
    return any(isinstance(word, TypedOption) and name in word.option.opts for word in words)


def _names_backup(ctx: click.Context, words: list[Word], arguments: list[str]) -> bool:
    """Check whether the last argument identifies a backup. A single argument that matches a configured repository name
    is treated as the repository.
    """
    if not is_backup_name(arguments[-1]):
        return False
    if len(arguments) > 1:
        return True
    names = [named.entry.name for named in _repositories(ctx, words)]
    return bool(names) and arguments[0] not in names


def is_type(word: str) -> bool:
    """Check whether `word` starts with a built-in Kubernetes resource type, as in `pods`, `deploy,svc` or `cm/app`."""
    if not (found := re.match(r"[A-Za-z][A-Za-z0-9.]*(?=$|[,/])", word)) or found[0] == "live":
        return False
    return found[0] == "all" or Resources().find(found[0]) is not None


def begins_with_custom_type(
    ctx: click.Context, arguments: Sequence[str], places: Callable[[], Collection[str]]
) -> bool:
    """Guess whether the first argument is a custom resource type (or TYPE/NAME) rather than a source.

    Custom resource types are not known until the source is opened, so an argument is taken as a type only if it does
    not look like a source. `places` returns the repository names in backstay.toml.
    """
    word = arguments[0]
    found = _CUSTOM_TYPE.fullmatch(word)
    if found is None or word == "live" or is_backup_name(word) or os.path.lexists(word):
        return False
    if _FILE_SUFFIX.search(word) or (found["name"] and os.path.isdir(found["types"])):
        return False
    # If the second argument is a resource type, as in `kube get nas pods`, the first argument must be the source.
    if not found["name"] and any(map(is_type, arguments[1:2])):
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
