"""Reads etcd's flags, environment variables and configuration file.

    precedence.gather   flags, environment, file -> the text of each setting, with its source
    resolve.resolve     these texts -> a checked `ServerSettings`, and notices for the log

`flag_table.py` lists all flags, and which of them are supported.
"""

from typing import TYPE_CHECKING

from backstay.moved import names_of
from backstay.server.settings.flag_table import FLAGS, GROUPS, RENAMED
from backstay.server.settings.flag_types import Flag, FlagSupport, FlagType, Given, Group, Notice
from backstay.server.settings.precedence import gather
from backstay.server.settings.resolve import Resolved, resolve
from backstay.server.settings.server_settings import (
    AutoCompaction,
    CompactionMode,
    LogFormat,
    LogLevel,
    LogSettings,
    ServerSettings,
    TlsSettings,
)
from backstay.text.go_syntax import Url

__all__ = [
    "FLAGS",
    "GROUPS",
    "RENAMED",
    "AutoCompaction",
    "CompactionMode",
    "Flag",
    "FlagSupport",
    "FlagType",
    "Given",
    "Group",
    "LogFormat",
    "LogLevel",
    "LogSettings",
    "Notice",
    "Resolved",
    "ServerSettings",
    "Standing",
    "TlsSettings",
    "Url",
    "gather",
    "resolve",
]

if not TYPE_CHECKING:  # type checkers should report the old names as errors
    __getattr__ = names_of(__name__)

Standing = FlagSupport  # the released name
