"""Determine why a run's systemd unit failed, for use by the unit that sends the alert."""

import re
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from backstay.backups.deploy.deployment import deployment_name
from backstay.errors import ExitStatus
from backstay.host import Host
from backstay.text.values import size_text

_FIRST_OF_SYSTEMD = 200
"""Exit statuses from this value upwards mean that systemd could not start the process (see systemd.exec(5))."""
_STEPS = {
    "203": "could not execute backstay",
    "226": "could not set up the unit's sandbox",
    "233": "could not create the runtime directory",
    "238": "could not create the state directory",
}
_RESULTS = {
    "timeout": "it timed out",
    "oom-kill": "it was killed by the OOM killer",
    "signal": "it was terminated by a signal",
    "core-dump": "it crashed",
    "resources": "systemd had insufficient resources to start it",
}
_START_OF_RUN = re.compile(r"Starting .*backstay")
_FAILURE = re.compile(r"(?:Failed to (?!start )|Error: |[A-Z]\w+Error: ).*")
_JOURNAL_LINES = 40
_FULL_BYTES = 1 << 20


class UnitResult(NamedTuple):
    """The result and exit status of a unit's last run, as reported by `systemctl show`."""

    result: str
    status: str

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> UnitResult:
        """Read the result from the environment variables set by the alert unit."""
        return cls(environment.get("SERVICE_RESULT", "unknown"), environment.get("EXIT_STATUS", ""))

    @property
    def needs_no_alert(self) -> bool:
        """Whether the alert about the failed unit can be skipped. This applies in two cases:

        * The run has already reported its own error.
        * systemd reports `success`, which means that the next run has already started. That run sends the alert if the
          previous run was killed.
        """
        is_own = self.status.isdecimal() and ExitStatus.USAGE <= int(self.status) < _FIRST_OF_SYSTEMD
        return self.result == "success" or (self.result == "exit-code" and is_own)

    def __str__(self) -> str:
        text = f"the systemd unit failed with result `{self.result}` and status {self.status or 'unknown'}"
        if self.result == "exit-code" and self.status in _STEPS:
            return f"{text}: systemd {_STEPS[self.status]}"
        return f"{text}: {_RESULTS[self.result]}" if self.result in _RESULTS else text


def explain_failure(result: UnitResult, cluster: str, directories: Iterable[Path], host: Host) -> str:
    """Describe a unit failure, including the last error in the unit's journal and any of the `directories` that are on
    a full disk.
    """
    units = (f"{deployment_name(cluster)}.service", f"backstay@{cluster}.service")
    journal = next(filter(None, (host.journal(unit, _JOURNAL_LINES) for unit in units)), ())
    parts = [str(result)]
    if error := last_error(journal):
        parts.append(f'the journal shows "{error}"')
    return "; ".join((*parts, *_full_disks(directories)))


def last_error(journal: Sequence[str]) -> str:
    """Return the most recent error from the last run in `journal`, or an empty string if there is none."""
    for line in reversed(journal):
        if found := _FAILURE.search(line):
            return found[0]
        if _START_OF_RUN.search(line):
            break
    return ""


def _full_disks(directories: Iterable[Path]) -> Iterator[str]:
    seen = set()
    for directory in directories:
        with suppress(OSError):
            device = directory.stat().st_dev
            free = shutil.disk_usage(directory).free
            if device not in seen and free < _FULL_BYTES:
                yield f"the disk containing {directory} is full ({size_text(free)} free)"
            seen.add(device)
