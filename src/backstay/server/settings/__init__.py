"""Reads etcd's flags, environment variables and configuration file.

    precedence.gather   flags, environment, file -> the text of each setting, with its source
    resolve.resolve     these texts -> a checked `ServerSettings`, and notices for the log

`flag_table.py` lists all flags, and which of them are supported.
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
