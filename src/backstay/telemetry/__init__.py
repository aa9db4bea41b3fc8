"""Feedback from long work: progress, notes, warnings and `details`; the diagnostic log (`log`, `log_handlers`, `redaction`)."""

from backstay.telemetry.progress import Progress, SilentProgress
from backstay.telemetry.reporter import Reporter, SilentReporter

__all__ = ["Progress", "Reporter", "SilentProgress", "SilentReporter"]
