"""Runs a program of the host, such as systemctl, and writes the call to the diagnostic log."""

import logging
import shlex
import subprocess
from collections.abc import Sequence

from backstay.runtime.child_processes import environment_for
from backstay.telemetry.log import Stopwatch, log_result

_log = logging.getLogger(__name__)

TIMED_OUT = -1000
"""The exit status of a program that took too long. No signal has this number."""
NOT_STARTED = 127


def run_command(
    command: Sequence[str], *, variables: Sequence[str], timeout: float | None
) -> subprocess.CompletedProcess[str]:
    """Run `command` without input, and with only the usual and these `variables`. Every failure is an exit status."""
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
