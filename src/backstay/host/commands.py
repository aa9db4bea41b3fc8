"""Runs host commands such as `systemctl` and records each call in the diagnostic log."""

import logging
import shlex
import subprocess
from collections.abc import Sequence

from backstay.runtime.child_processes import environment_for
from backstay.telemetry.log import Stopwatch, log_result

_log = logging.getLogger(__name__)

TIMED_OUT = -1000
"""The exit status reported for a command that timed out. It cannot be confused with a signal number."""
NOT_STARTED = 127


def run_command(
    command: Sequence[str], *, variables: Sequence[str], timeout: float | None
) -> subprocess.CompletedProcess[str]:
    """Run `command` with no stdin and a minimal environment plus `variables`. Timeouts and failures to start are
    reported as exit statuses.
    """
    stopwatch = Stopwatch()
    try:
        done = subprocess.run(
            command,
            env=environment_for(*variables),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
            check=False,
        )
    except subprocess.TimeoutExpired as problem:
        done = subprocess.CompletedProcess(command, TIMED_OUT, stdout="", stderr=str(problem))
    except OSError as problem:
        done = subprocess.CompletedProcess(command, NOT_STARTED, stdout="", stderr=str(problem))
    result = f"exit status {done.returncode}: {done.stderr.strip()}" if done.returncode else "ok"
    log_result(_log, f"`{shlex.join(command)}`", stopwatch.seconds, result, is_failure=done.returncode != 0)
    return done
