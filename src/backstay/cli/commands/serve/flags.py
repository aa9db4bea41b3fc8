"""Defines etcd's flags as options of `backstay serve`, based on the table in `server/settings`.

As in Go, flags may start with one or two dashes, and a boolean flag takes a value only after an equals sign. Every etcd
flag is accepted here; `resolve` later ignores or rejects those that backstay does not support. The help text lists only
the supported flags.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from backstay.cli.command_groups import Command
from backstay.cli.grammar import Option, SwitchOption
from backstay.server.settings import FLAGS, GROUPS, RENAMED, Flag, FlagSupport, FlagType
from backstay.server.settings.precedence import CONFIG_FILE

_METAVARS = {
    FlagType.TEXT: "TEXT",
    FlagType.NUMBER: "N",
    FlagType.SIGNED: "N",
    FlagType.DURATION: "DURATION",
    FlagType.URLS: "URLS",
    FlagType.WORDS: "LIST",
    FlagType.GATES: "LIST",
}
_PREFIX = "etcd_"


class ServeCommand(Command):
    """A command that accepts all of etcd's flags. The command function retrieves them with `given_flags`."""

    def __init__(self, *args: Any, **attributes: Any) -> None:
        attributes["params"] = [*(attributes.get("params") or ()), *etcd_options()]
        super().__init__(*args, **attributes)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, with_two_dashes(args))


def given_flags(values: Mapping[str, Any]) -> dict[str, str]:
    """Extract the etcd flags that were specified from a command's keyword arguments, with their values as strings."""
    return {
        name.removeprefix(_PREFIX).replace("_", "-"): str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in values.items()
        if name.startswith(_PREFIX) and value is not None
    }


def with_two_dashes(arguments: Sequence[str]) -> list[str]:
    """Rewrite single-dash etcd flags such as `-name` to `--name`, leaving other arguments unchanged."""

    def rewritten(argument: str) -> str:
        name = argument.removeprefix("-").partition("=")[0]
        known = argument.startswith("-") and (name in FLAGS or name in RENAMED or name == CONFIG_FILE)
        return f"-{argument}" if known else argument

    return [rewritten(argument) for argument in arguments]


def etcd_options() -> list[click.Parameter]:
    """Return a click option for each etcd flag."""
    options: list[click.Parameter] = [
        Option(
            [f"--{CONFIG_FILE}", f"{_PREFIX}config_file"],
            metavar="FILE",
            section="Member",
            help="An etcd configuration file; if given, all other etcd flags and environment variables are ignored.",
        )
    ]
    options += [_option(flag, group.value) for group, flags in GROUPS.items() for flag in flags]
    options += [_named(former, FLAGS[now], "", hidden=True) for former, now in RENAMED.items()]
    return options


def _option(flag: Flag, section: str) -> click.Parameter:
    return _named(flag.name, flag, section, hidden=flag.standing is not FlagSupport.SUPPORTED)


def _named(name: str, flag: Flag, section: str, *, hidden: bool) -> click.Parameter:
    names = [f"--{name}", _PREFIX + name.replace("-", "_")]
    default = "" if flag.kind is FlagType.SWITCH or not flag.default else f" [{flag.default}]"
    attributes: dict[str, Any] = {"section": section, "hidden": hidden, "default": None, "help": flag.meaning + default}
    if flag.kind is FlagType.SWITCH:
        if flag.default == "true":
            attributes["help"] = f"{flag.meaning} [true]"
        return SwitchOption(names, **attributes)
    return Option(names, metavar=_METAVARS[flag.kind], **attributes)
