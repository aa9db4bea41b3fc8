"""Errors related to the configuration file, backstay.toml."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class ConfigurationInvalid(BackstayError):
    kind = ErrorKind(
        code="configuration-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The configuration file contains errors, which are listed in the message. backstay will not use the "
        "file until they are fixed.",
        next_step="fix the errors, then run `backstay config check`",
    )


class ConfigurationNotFound(BackstayError):
    kind = ErrorKind(
        code="configuration-not-found",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay could not find a configuration file at the specified path or, if no path was specified, in "
        "the default locations.",
        next_step="create a configuration with `backstay config init`, or specify an existing file with --config or "
        "BACKSTAY_CONFIG",
    )
