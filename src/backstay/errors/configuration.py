"""Errors about the file backstay.toml."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

CONFIGURATION_INVALID = declare(
    "configuration-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "The configuration file has mistakes; the message lists those that were found. backstay does not use the file until you "
    "correct them.",
    "correct the mistakes, then run `backstay config check FILE`",
)
CONFIGURATION_NOT_FOUND = declare(
    "configuration-not-found",
    ExitStatus.USAGE,
    Side.YOU,
    "backstay found no configuration file. It looks at the path that you specify, or else at the default paths.",
    "create a configuration with `backstay config init`, or specify an existing file with --config or BACKSTAY_CONFIG",
)
