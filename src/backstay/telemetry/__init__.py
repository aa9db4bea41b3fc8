"""Progress reporting, user-facing notes, warnings and verbose output (`details`), and the diagnostic log (`log`,
`log_handlers`, `redaction`).
"""

lazy from backstay.telemetry.progress import Progress, SilentProgress
lazy from backstay.telemetry.reporter import Reporter, SilentReporter

__all__ = ["Progress", "Reporter", "SilentProgress", "SilentReporter"]
