"""The repository that a suggested command need not name, because the command would choose the same one from backstay.toml."""

import os
import re
from collections.abc import Mapping

from backstay import errors
lazy from backstay.cli.options.backup_arguments import is_type
lazy from backstay.resolve.default_repository import configured_repositories, default_repository, name_as_source

_BEFORE_TYPE = frozenset(
    ("kube dump", "kube export", "kube get", "kube history", "kube restore", "kube search", "kube trace")
)
READING_ONE_COPY = _BEFORE_TYPE | {
    "check", "drill", "keys", "kit", "kube audit", "kube counts", "kube lost", "kube shell", "kube top", "kube tree",
    "recipient list", "recipient test", "restore", "restore-keys", "retention plan", "show", "verify",
}  # fmt: skip
"""Without a repository, these commands read the first one. Those of `recipient` then include the others, which does no harm."""
USING_ALL_COPIES = frozenset(("backup", "hold list", "list"))

_NAME_FIRST = re.compile(r" (?P<name>[a-z][\w-]*)(?P<rest>| (?P<next>\S+).*)")


def without_repository(environment: Mapping[str, str], config: str, command: str, arguments: str) -> str:
    """The `arguments` of a suggested `command`, without the repository at their beginning if that changes nothing."""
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
    """Whether `command` would not take `word` for the repository."""
    return word.startswith("-") or (command in _BEFORE_TYPE and is_type(word) and not os.path.lexists(word))
