"""Adapt the commands that backstay suggests to the current command line. A suggested command repeats the relevant
options, and its placeholders are filled in with the values that the user typed.
"""

import os
import re
import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import Any
lazy import shutil

import click

from backstay import errors
from backstay.cli.invocation import Invocation
from backstay.cli.options.option_groups import TYPED
from backstay.durable.state_directory import StateDirectory
from backstay.errors.known_values import Shell, Subjects, known, typed_in
from backstay.runtime import machine
from backstay.runtime.sudo_path import SUDO_PATH, programs_hidden_from_sudo
lazy from backstay.cli.options.backup_arguments import is_type
lazy from backstay.resolve.default_repository import configured_repositories, default_repository, name_as_source

_READ = ("source", "file", "damaged")
"""The names of the parameters that specify a snapshot or data directory, in order of precedence."""
_INTERACTIVE = re.compile(r"\S*/(\w*sh|su)( -\S*| \w+)*")
"""Matches SUDO_COMMAND in an interactive shell started with `sudo -i` or `sudo su -`, where suggested commands do not
need sudo.
"""
_BEFORE_TYPE = frozenset(
    ("kube dump", "kube export", "kube get", "kube history", "kube restore", "kube search", "kube trace")
)
READING_ONE_COPY = _BEFORE_TYPE | {
    "check", "drill", "keys", "kit", "kube audit", "kube counts", "kube lost", "kube shell", "kube top", "kube tree",
    "recipient list", "recipient test", "restore", "restore-keys", "retention plan", "show", "verify",
}  # fmt: skip
"""The commands that are treated as reading the first configured repository by default. Many of them may read the other
repositories too, but that is harmless.
"""
USING_ALL_COPIES = frozenset(("backup", "hold list", "list"))

_NAME_FIRST = re.compile(r" (?P<name>[a-z][\w-]*)(?P<rest>| (?P<next>\S+).*)")


def keeping_options(ctx: click.Context) -> AbstractContextManager[None]:
    """Return a context manager within which suggested commands use the same configuration, state directory and user as
    the current command.
    """
    # `config check` also accepts the configuration file as an argument.
    is_check = ctx.command_path.endswith(" config check")
    config = _typed(ctx.params, "config") or (_typed(ctx.params, "file") if is_check else "")
    return typed_in(caller_shell(ctx, config, _typed(ctx.params, "state_dir")))


def caller_shell(ctx: click.Context, config: str, state_directory: str) -> Shell:
    """Describe the user's shell, so that suggested commands will work when the user runs them there. They can rely on
    the current environment variables, unless the current command was run with sudo.
    """
    environment = (ctx.find_object(Invocation) or Invocation()).environment
    shell = Shell(
        config=config,
        state_directory=state_directory,
        hidden_from_sudo=programs_hidden_from_sudo(),
        shorten=partial(without_repository, environment),
    )
    if "SUDO_USER" not in environment or _INTERACTIVE.fullmatch(environment.get("SUDO_COMMAND", "")):
        is_service = os.geteuid() == 0 and "JOURNAL_STREAM" in environment
        return shell._replace(user="root") if is_service else shell._replace(owns_etcd=_owns_etcd(environment))

    is_elsewhere = os.path.basename(sys.argv[0]) == "backstay" and not shutil.which("backstay", path=SUDO_PATH)
    return shell._replace(
        program=os.path.abspath(sys.argv[0]) if is_elsewhere else shell.program,
        user=environment.get("LOGNAME", "root") if os.geteuid() else "root",
        config=config or environment.get("BACKSTAY_CONFIG", ""),
        state_directory=state_directory or environment.get("BACKSTAY_STATE_DIR", ""),
    )


def _owns_etcd(environment: Mapping[str, str]) -> bool:
    """Check whether etcd appears to belong to the current user rather than to the system. This is assumed if the user
    has backed up a manually started etcd and the host has no system-wide backstay configuration.
    """
    starts = StateDirectory(machine.state_directory(environment)).manual_starts
    return os.path.isdir(starts) and not os.path.exists(machine.system_configuration())


def naming_subjects(ctx: click.Context) -> AbstractContextManager[None]:
    """Return a context manager that makes backstay's suggested commands refer to the same cluster, repository and
    source as the current command. Call this only after the command's option groups have been built.
    """
    typed = ctx.meta[TYPED]
    arguments = [parameter.name for parameter in ctx.command.params if isinstance(parameter, click.Argument)]
    subjects = Subjects(cluster=_typed(typed, "cluster"))
    call = ctx.params.get("call")
    if call is not None and (location := getattr(call, "location", "")):
        name = call.access.named.entry.name if call.access.named is not None else location
        # An error from `copy` may concern either the source or the target repository.
        subjects["repository"] = "" if "target" in arguments else name
    read = next((name for name in _READ if name in typed), "")
    path = _typed(typed, read)
    if os.path.isfile(path):
        subjects["file"] = path
    # Record the source only if it was a positional argument. A command that accepts --from may read several sources, so
    # it is unclear which one a suggested command should use.
    if path and read in arguments:
        subjects["source"] = f"{path}@{at}" if (at := _typed(typed, "at")) else path
        if os.path.isdir(path):
            subjects["directory"] = path
    return known(**subjects)


def _typed(values: dict[str, Any], name: str) -> str:
    return str(values.get(name) or "")


def without_repository(environment: Mapping[str, str], config: str, command: str, arguments: str) -> str:
    """Return the `arguments` of a suggested `command`. The repository argument is omitted if the command would use that
    repository by default, according to backstay.toml.
    """
    if command not in READING_ONE_COPY | USING_ALL_COPIES:
        return arguments
    found = _NAME_FIRST.fullmatch(arguments.removeprefix(" --from") if command == "kube lost" else arguments)
    if found is None or not _is_implied(found["name"], command, config, environment):
        return arguments
    if found["next"] and not _may_come_first(found["next"], command):
        return arguments
    return found["rest"]


def _is_implied(name: str, command: str, config: str, environment: Mapping[str, str]) -> bool:
    try:
        repositories = configured_repositories(config, environment)
        default = default_repository(repositories, "") if repositories else None
        if default is None or name_as_source(default) != name:
            return False
    except errors.BackstayError, OSError:
        return False
    return command in READING_ONE_COPY or len(default.configuration.repositories) == 1


def _may_come_first(word: str, command: str) -> bool:
    """Check whether `word` can be the first argument of `command` without being parsed as the repository."""
    return word.startswith("-") or (command in _BEFORE_TYPE and is_type(word) and not os.path.lexists(word))
