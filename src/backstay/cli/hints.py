"""Provides hints for failed commands about misspelled names, misplaced arguments and environment variables.

This module is imported only after a failure.
"""

import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
lazy import difflib

import click

from backstay import errors
from backstay.cli.grammar import TypedOption, Word, arguments_of, options_by_name, value_of
from backstay.cli.invocation import Invocation
from backstay.cli.options.option_groups import given_flags
from backstay.errors.suggest import Command, advice, fragment
from backstay.runtime import file_status
lazy from backstay.cli.options.backup_arguments import GUESSED_TYPE, is_type
lazy from backstay.config.problems import nearest
lazy from backstay.resolve.default_repository import configured_repositories
lazy from backstay.resolve.host_root import host_root
lazy from backstay.resolve.saved_credentials import CREDENTIALS, with_saved_variables

_SIMILARITY = 0.7
"""The minimum similarity for treating a name as a typo. With click's default, `--help` would be suggested for `--schedule`."""
_HARMFUL = re.compile(
    r"put|del|delete|txn|compaction|make-mirror|restore-keys|recover|remove|revoke.*|replace|rotate|retire|apply|sweep|"
    r"break-lease|kill|empty|down|downgrade|clean|reset|disable|disarm|"
    r"--(?:yes|force.*|apply|fix|now|blind|replace|remove.*|purge|prune|compact|rollback|undo|without-doubtful|"
    r"into-other-cluster|plaintext|show-secrets|insecure.*|unsafe.*|allow.*|skip.*)"
)
"""Commands and options that are risky, for example because they destroy data or disable a safeguard. They are never
suggested as corrections, because the suggestion could be wrong.
"""
_OF_COMMANDS = ("--config", "-c", "--cluster", "--once", "--dry-run", "--identity", "-i", "--state-dir")
"""Options that many subcommands accept but the top-level `backstay` command does not."""
_OF_KUBECTL = ("namespace", "all_namespaces", "selector", "output")
"""The kubectl options that are carried over into a suggested command. Other options are dropped because they may
contain secrets.
"""
_MEANS_SILENCE = ("pause", "mute", "snooze", "suspend", "maintenance")
_EXTRA = re.compile(r"Got unexpected extra arguments? \((.*)\)")

_VARIABLES = re.compile(
    "ALERT|CACHE_DIR|CONFIG|DEBUG|HEX|HOST_ROOT|IDENTITY|LAB|LAB_PROCESS|LOG_FORMAT|NATIVE|OUTPUT|PASSPHRASE|PUSH_TO|SFTP_KEY|"
    "SFTP_KEY_PASSPHRASE|SFTP_KNOWN_HOSTS|SFTP_PASSWORD|SIGNING_KEY|SMTP_PASSWORD|SMTP_USER|STATE_DIR|ENDPOINTS|CACERT|CERT|KEY|"
    "USER|PASSWORD|AUTH_JWT_TOKEN|INSECURE_SKIP_TLS_VERIFY|INSECURE_TRANSPORT|DIAL_TIMEOUT|COMMAND_TIMEOUT|KEEPALIVE_TIME|"
    "KEEPALIVE_TIMEOUT|DISCOVERY_SRV|DISCOVERY_SRV_NAME|INSECURE_DISCOVERY|SANDBOX|RUN_SCHEDULE"
)
"""The environment variables that backstay recognises, without the `BACKSTAY_` prefix."""
_OF_SERVICES = re.compile(r"SERVICE_|PORT")
"""Matches variables such as BACKSTAY_SERVICE_HOST, which Kubernetes injects into pods if a Service is named `backstay`."""
_NEEDS_VARIABLES = (errors.StorageDenied.kind, errors.KeyUnavailable.kind)


def unknown_command(ctx: click.Context, name: str, paths: Iterable[str]) -> click.UsageError:
    """Return the error for the unknown command `name`. `paths` are the commands of the current group."""
    commands = {path.split()[0] for path in paths}
    if swallowed := _swallowed_command(ctx, commands):
        return click.NoSuchCommand(name, f"No such command {name!r}. {swallowed}", ctx=ctx)
    if name in _MEANS_SILENCE and "silence" in commands:
        hint = "To mute alerts during maintenance while backups continue, see `backstay silence --help`."
        return click.NoSuchCommand(name, f"No such command {name!r}. {hint}", ctx=ctx)
    return click.NoSuchCommand(name, possibilities=suggestions(name, commands), ctx=ctx)


def suggestions(typed: str, known: Collection[str]) -> list[str]:
    """Return a list with the known name that is closest to `typed`. The list is empty if no name is similar enough, or
    if the closest one is destructive or has the opposite meaning.
    """
    closest = difflib.get_close_matches(typed, known, n=1, cutoff=_SIMILARITY)
    return [name for name in closest if not _HARMFUL.fullmatch(name) and _is_negated(name) == _is_negated(typed)]


def _is_negated(name: str) -> bool:
    return name.lstrip("-").startswith(("no-", "un"))


def _swallowed_command(ctx: click.Context, commands: Iterable[str]) -> str:
    """Return a hint if click consumed the command name as the value of an option.

    This happens, for example, with `--endpoints $ENDPOINT snapshot save` when ENDPOINT is unset.
    """
    known = set(commands)
    for name, values in given_flags(ctx).items():
        if values[-1] in known:
            option = f"--{name.replace('_', '-')}"
            return (
                f"`{values[-1]}` was interpreted as the value of {option}. Is the shell variable after {option} empty?"
            )
    return ""


def unknown_option(problem: click.NoSuchOption, command: click.Command | None) -> click.NoSuchOption:
    """Return the unknown-option error with a suggestion based on the options of `command`. `command` is None if no
    command was recognised.
    """
    name = problem.option_name
    if command is None and name in _OF_COMMANDS:
        message = f"No such option {name!r}. No command was given; run `backstay --help` to list the commands"
        return click.NoSuchOption(name, message, ctx=problem.ctx)
    if command is None and problem.ctx is not None:
        command = problem.ctx.command
    known = options_by_name(command.params) if command is not None else {}
    return click.NoSuchOption(name, possibilities=suggestions(name, known), ctx=problem.ctx)


def extra_argument(problem: click.UsageError, command: click.Command) -> click.UsageError:
    """Add a hint to an "unexpected extra argument" error. The hint suggests the option that the user may have
    forgotten, such as --at for a backup or --to for a file.

    Other errors are returned unchanged.
    """
    found = _EXTRA.match(problem.message)
    if not found or " " in found[1]:
        return problem
    options = {name for parameter in command.params for name in parameter.opts}
    is_path = "/" in found[1] or "." in found[1]
    meanings = (("a file", "--to"),) if is_path else (("a backup", "--at"), ("a cluster", "--cluster"))
    what, option = next((meaning for meaning in meanings if meaning[1] in options), ("", ""))
    if not option:
        return problem
    hint = fragment("{} {}", Command(option), found[1])
    return click.UsageError(
        f"Got unexpected extra argument ({found[1]}). If this argument is {what}, use `{hint}`", problem.ctx
    )


def explain_source(problem: errors.BackstayError, ctx: click.Context, words: Sequence[Word]) -> None:
    """Add a hint to the error if a SOURCE that was not found looks like a misspelled repository name or a kubectl-style
    resource type.
    """
    if isinstance(problem, errors.ResourceUnknown) and (word := ctx.meta.get(GUESSED_TYPE)):
        problem.next_step = advice(
            "{}\n`{}` was interpreted as a resource type because there is no file or repository with that name",
            problem.next_step,
            word,
        )
    if not isinstance(problem, errors.SourceNotFound) or not re.fullmatch(r"[a-z][\w-]*", problem.where):
        return
    environment = (ctx.find_object(Invocation) or Invocation()).environment
    try:
        names = [named.entry.name for named in configured_repositories(value_of("--config", words) or "", environment)]
    except errors.BackstayError:
        names = []
    if meant := nearest(problem.where, [*names, "live"]):
        problem.next_step = f"did you mean `{meant}`?"
    elif names:
        problem.next_step = (
            f"specify the source first: a repository ({', '.join(names)}), `live` for the running etcd, or a file"
        )
    elif " kube " in ctx.command_path and arguments_of(words)[:1] == [problem.where] and is_type(problem.where):
        rest = [str(word) for word in words if not isinstance(word, TypedOption) or word.setting in _OF_KUBECTL]
        living = fragment("{} live {}", Command(ctx.command_path), Command(shlex.join(rest)))
        problem.next_step = (
            f"specify the source first: use `{living}` to read from the running etcd, or give a snapshot file"
        )


def _origins(environment: Mapping[str, str], kind: errors.ErrorKind) -> Iterator[str]:
    """Yield hints that show whether a rejected credential was read from a saved environment file or from the command's
    environment.

    This covers credentials for etcd and for key management services. Storage errors already state where their
    credentials came from.
    """
    is_of_etcd = kind is errors.AuthenticationFailed.kind
    names = ("BACKSTAY_PASSWORD",) if is_of_etcd else (*CREDENTIALS["vault-transit"], "AWS_SECRET_ACCESS_KEY")
    for file in sorted(file_status.glob(host_root(environment) / "etc/backstay", "*.env")):
        saved = with_saved_variables({}, [file])
        for name in filter(saved.get, names):
            if environment.get(name, saved[name]) == saved[name]:
                yield f"{name} was read from {file}, unless you overrode it in this command's environment"
            else:
                yield f"{name} was read from this command's environment, not from {file}"


def remarks(environment: Mapping[str, str], kind: errors.ErrorKind) -> Iterator[str]:
    """Yield hints about environment variables that may explain an error, such as unrecognised `BACKSTAY_*` variables or
    variables removed by `sudo`.
    """
    for name in sorted(environment):
        own = name.removeprefix("BACKSTAY_")
        if own == name or _VARIABLES.fullmatch(own) or _OF_SERVICES.match(own):
            continue
        near = difflib.get_close_matches(
            own, [each for each in _VARIABLES.pattern.split("|") if "INSECURE" not in each], n=1
        )
        hint = f": did you mean BACKSTAY_{near[0]}?" if near else ""
        yield f"the environment variable {name} has no effect{hint}"
    if kind in (errors.AuthenticationFailed.kind, errors.KeyServiceDenied.kind):
        yield from _origins(environment, kind)
    if environment.get("SUDO_USER") and kind in _NEEDS_VARIABLES:
        yield "`sudo` does not pass on your environment variables unless you use `sudo --preserve-env=NAME,NAME`"
