"""Feedback from long work: progress, notes, warnings and `details`; the diagnostic log (`log`, `log_handlers`, `redaction`)."""

lazy from backstay.telemetry.progress import Progress, SilentProgress
lazy from backstay.telemetry.reporter import Reporter, SilentReporter

__all__ = ["Progress", "Reporter", "SilentProgress", "SilentReporter"]
