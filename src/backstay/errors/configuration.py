"""Errors about the file backstay.toml."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class ConfigurationInvalid(BackstayError):
    kind = ErrorKind(
        code="configuration-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The configuration file has mistakes; the message lists those that were found. backstay does not use the file "
        "until you correct them.",
        next_step="correct the mistakes, then run `backstay config check`",
    )


class ConfigurationNotFound(BackstayError):
    kind = ErrorKind(
        code="configuration-not-found",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay found no configuration file. It looks at the path that you specify, or else at the default paths.",
        next_step="create a configuration with `backstay config init`, or specify an existing file with --config or "
        "BACKSTAY_CONFIG",
    )
