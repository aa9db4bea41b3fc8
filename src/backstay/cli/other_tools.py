"""Hints for people who type a command or an option of restic, borg, velero or etcdctl, or put an option in the wrong place.

`groups.py` uses this module when click does not know a command or an option.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence

import click

from backstay.cli.options.given import given_flags
from backstay.cli.other_options import explained_option, is_place, same_option, similar_options
from backstay.suggest import Command, suggest

_SAME = {
    "backstay list": "snapshots archives ls rlist repo-list",
    "backstay backup": "create",
    "backstay restore": "extract download",
    "backstay show": "info cat rinfo repo-info",
    "backstay retention plan": "forget delete repo-delete rdelete purge remove rm expire",
    "backstay retention sweep": "prune compact",
    "backstay retention break-lease": "unlock break-lock",
    "backstay estimate": "stats size df",
    "backstay recipient list": "key keys-list",
    "backstay recipient add": "passwd keygen",
    "backstay serve --from": "mount",
    "backstay config init": "setup configure init-config generate-config",
    "backstay config check": "validate check-config",
    "backstay config check --test-alert": "alert notify",
    "backstay deploy systemd --start": "schedule cron timer start enable restart resume service",
    "backstay deploy": "install",
    "backstay run": "daemon agent",
    "backstay run --now": "now backup-now",
    "backstay run --test": "test",
    "backstay init": "repo-create rcreate repo stanza-create",
    "backstay copy": "transfer upload sync replicate clone",
    "backstay hold add": "protect lock",
    "backstay status": "logs report summary monitor health healthcheck jobs next",
    "backstay kube dump": "dump",
    "backstay kube diff": "diff",
    "backstay kube get": "describe",
    "backstay kube export": "export",
    "backstay kube restore": "undelete undo rollback",
    "backstay kube history": "history timeline",
    "backstay kube search": "search find",
    "backstay snapshot save": "save etcd-snapshot snapshot-save",
    "backstay snapshot rotate": "rotate",
    "backstay snapshot salvage": "repair",
    "backstay cluster up": "up",
    "sudo systemctl disable --now backstay-CLUSTER.timer": "stop disable pause suspend",
    "backstay --help": "help",
}
COMMANDS = {name: command for command, names in _SAME.items() for name in names.split()} | {
    "config generate": "backstay config init", "config create": "backstay config init", "config validate": "backstay config check",
    "config test": "backstay config check", "config edit": "backstay config check", "config set": "backstay config check",
    "config add": "backstay config check", "config migrate": "backstay config check", "config upgrade": "backstay config check",
    "config list": "backstay config explain", "config get": "backstay config explain", "config print": "backstay config explain",
    "config show": "backstay config explain", "config view": "backstay config explain",
    "snapshot create": "backstay snapshot save", "snapshot list": "backstay list", "snapshot ls": "backstay list",
    "snapshot check": "backstay snapshot verify", "snapshot delete": "backstay retention plan",
    "snapshot prune": "backstay snapshot rotate", "snapshot info": "backstay snapshot status",
    "snapshot inspect": "backstay snapshot status", "snapshot hash": "backstay snapshot status",
    "recipient create": "backstay recipient add", "recipient new": "backstay recipient add",
    "deploy kubernetes": "backstay deploy cronjob", "deploy k8s": "backstay deploy cronjob",
    "deploy crontab": "backstay deploy systemd --start", "deploy service": "backstay deploy systemd --start",
    "deploy docker": "backstay run", "deploy compose": "backstay run",
    "deploy timer": "backstay deploy systemd --start",
}  # fmt: skip
"""Commands of other tools, and the commands of backstay that do the same."""
_REPOSITORY = ("-r", "--repo", "--repository", "--repository-file")
_OF_COMMANDS = ("--config", "-c", "--cluster", "--once", "--dry-run", "--identity", "-i", "--state-dir")
"""Options that many commands have, but not `backstay` itself."""


def command_for(name: str, of_etcdctl: Iterable[str]) -> str:
    """The command of backstay that does the same as `name` in another tool; empty if there is none."""
    if name in of_etcdctl:
        return suggest("backstay ctl {}", name)
    return COMMANDS.get(name, "")


def swallowed_command(ctx: click.Context, commands: Iterable[str]) -> str:
    """A hint if click read the command as the value of an option.

    Example: `--endpoints $ENDPOINT snapshot save` while ENDPOINT is not set.
    """
    known = set(commands)
    for name, values in given_flags(ctx).items():
        if values[-1] in known:
            option = f"--{name.replace('_', '-')}"
            return f"`{values[-1]}` was read as the value of {option}. Is a variable behind {option} not set?"
    return ""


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


def refuse_velero(ctx: click.Context, arguments: Sequence[str]) -> None:
    """Refuse `backup get` and similar commands of velero, unless a file has the name of the verb. Raises `click.UsageError`."""
    verb = arguments[0] if arguments else ""
    if (meant := _VELERO.get(ctx.info_name or "", {}).get(verb)) and not os.path.lexists(verb):
        raise click.UsageError(f"{verb!r} is not a repository. Did you mean `{meant}`?", ctx)


def unknown_option(problem: click.NoSuchOption, command: click.Command, path: str) -> click.NoSuchOption:
    """The error with a hint: the matching option of backstay, what backstay does instead, or that a place is an argument."""
    name, own = problem.option_name, _options(command)
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    if name in _REPOSITORY and any(each.name == "repository" for each in arguments):
        return _said(problem, f"The repository is an argument, not an option: `{path} REPO`")
    if meant := same_option(name, own) or (is_place(name) and _required_place(command)):
        return _said(problem, f"Did you mean `{meant}`?{_described(command, meant)}")
    if any(name == f"--{each.name}" for each in arguments):
        return _said(problem, "Write the value without the option")
    if is_place(name) and arguments:
        example = suggest("{} {}", Command(path), Command(arguments[0].make_metavar(_context(command))))
        return _said(problem, f"Write the place without an option: `{example}`")
    if instead := explained_option(name):
        return _said(problem, instead)
    return click.NoSuchOption(name, None, similar_options(name, own), problem.ctx)


def _required_place(command: click.Command) -> str:
    """The required option of `command` that takes a directory or a file; empty if it has none."""
    options = (each for each in command.params if isinstance(each, click.Option) and each.required)
    return next((max(each.opts, key=len) for each in options if (each.metavar or "").startswith(("DIR", "FILE"))), "")


def _described(command: click.Command, name: str) -> str:
    """The help of the option `name`, because its value often has another form than in the other tool."""
    option = next(each for each in command.params if isinstance(each, click.Option) and name in each.opts)
    return (f" It takes {option.metavar}." if option.metavar else "") + (f" {option.help}" if option.help else "")


def _context(command: click.Command) -> click.Context:
    return click.Context(command, resilient_parsing=True)


def early_option(problem: click.NoSuchOption, path: str, command: click.Command) -> click.NoSuchOption:
    """The error for an option before the command that it belongs to."""
    if problem.option_name in {name for each in command.params for name in each.opts}:
        return _said(problem, f"Write it after the command: `{path} {problem.option_name}`")
    return unknown_option(problem, command, path)


def early_repository(problem: click.NoSuchOption, words: Iterable[str]) -> click.NoSuchOption:
    """The error for an option without a known command: `-r REPO snapshots`, `--ca-file FILE`, or `--config FILE` alone."""
    meant = next((COMMANDS[each] for each in words if each in COMMANDS), "")
    name, own = problem.option_name, [] if problem.ctx is None else _options(problem.ctx.command)
    if same := same_option(name, own):
        return _said(problem, f"Did you mean `{same}`?")
    if name in _REPOSITORY and meant:
        return _said(problem, f"Did you mean `{meant} REPO`?")
    if name in _OF_COMMANDS:
        example = suggest("backstay run --once {}", Command(name))
        return _said(problem, f"The command is missing. Write it first, for example `{example}`")
    if instead := explained_option(name):
        return _said(problem, instead)
    return click.NoSuchOption(name, None, similar_options(name, own), problem.ctx)


def _options(command: click.Command) -> list[str]:
    return [name for each in command.params if isinstance(each, click.Option) for name in each.opts]


def _said(problem: click.NoSuchOption, hint: str) -> click.NoSuchOption:
    return click.NoSuchOption(problem.option_name, f"No such option {problem.option_name!r}. {hint}", ctx=problem.ctx)
