"""Parse etcd's command-line flags, environment variables and configuration file.

    precedence.gather   flags, environment, file -> the raw value and source of each setting
    resolve.resolve     raw values -> a validated `ServerSettings`, and messages to log

`flag_table.py` lists all flags and whether each is supported.
"""

from backstay.server.settings.flag_table import FLAGS, GROUPS, RENAMED
from backstay.server.settings.flag_types import Flag, FlagSupport, FlagType, Given, Notice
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
    "LogFormat",
    "LogLevel",
    "LogSettings",
    "Notice",
    "Resolved",
    "ServerSettings",
    "TlsSettings",
    "Url",
    "gather",
    "resolve",
]
