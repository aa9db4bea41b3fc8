"""Select the source of each setting, following etcd's precedence rules.

If a configuration file is specified, flags and environment variables are ignored. Otherwise, both flags and `ETCD_*`
environment variables are used, and specifying the same setting in both is an error.
"""

from collections.abc import Callable, Mapping

from backstay import errors
from backstay.server.settings.flag_table import FLAGS, RENAMED
from backstay.server.settings.flag_types import Given, Notice, variable_of
lazy from backstay.server.settings.config_file import read_settings

CONFIG_FILE = "config-file"
_PREFIX = "ETCD_"
_NOT_SETTINGS = ("ETCD_UNSUPPORTED_ARCH", "ETCD_VERSION")
"""`ETCD_*` environment variables that do not correspond to a flag."""

ReadFile = Callable[[str], bytes]


def gather(
    flags: Mapping[str, str], environment: Mapping[str, str], read_file: ReadFile
) -> tuple[dict[str, Given], list[Notice]]:
    """Return the raw settings, keyed by flag name without the leading dashes, and the messages to log. May raise
    `SettingInvalid`, `SettingUnsupported` or any error raised by `read_file`.
    """
    path = flags.get(CONFIG_FILE) or environment.get(variable_of(CONFIG_FILE), "")
    if path:
        found, notices = read_settings(read_file(path), path)
        text = "loaded server configuration, other configuration command line flags and environment variables will be ignored"
        return found, [Notice(f"{text} if provided", warns=False, fields={"path": path}), *notices]
    given = {name: Given(text, f"--{name}") for name, text in flags.items()}
    notices = _add_environment(given, environment)
    return _present_names(given, notices), notices


def _add_environment(given: dict[str, Given], environment: Mapping[str, str]) -> list[Notice]:
    by_variable = {variable_of(name): name for name in (*FLAGS, *RENAMED)}
    notices: list[Notice] = []
    for variable, text in sorted(environment.items()):
        if not variable.startswith(_PREFIX) or variable in _NOT_SETTINGS or variable == variable_of(CONFIG_FILE):
            continue
        name = by_variable.get(variable)
        if name is None:
            notices.append(Notice("unrecognized environment variable", fields={"environment-variable": variable}))
        elif name in given:
            raise errors.SettingInvalid(
                f"`{variable}` and `--{name}` are both set",
                where=variable,
                why="etcd does not allow the same setting to be specified as both an environment variable and a flag",
                next_step="unset the environment variable or omit the flag",
            )
        elif text:
            given[name] = Given(text, variable)
            fields = {"variable-name": variable, "variable-value": text}
            notices.append(Notice("recognized and used environment variable", warns=False, fields=fields))
    return notices


def _present_names(given: Mapping[str, Given], notices: list[Notice]) -> dict[str, Given]:
    present: dict[str, Given] = {}
    for name, setting in given.items():
        now = RENAMED.get(name, name)
        if now != name:
            notices.append(Notice(f"--{name} has been renamed to --{now}", fields={"flag": name}))
            if now in given:
                raise errors.SettingInvalid(
                    f"`--{name}` and `--{now}` are both set",
                    where=setting.origin,
                    why=f"`--{name}` is the old name of `--{now}`",
                    next_step=f"omit `--{name}`",
                )
        present[now] = setting
    return present
