"""Finds out why systemd has given up on a run, for the unit that sends the alert about it."""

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
"""From this exit status on, systemd could not start the program (systemd.exec(5))."""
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
    """How the last run of a unit has ended, in the words of `systemctl show`."""

    result: str
    status: str

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> UnitResult:
        """The result in the variables that the alert's unit sets."""
        return cls(environment.get("SERVICE_RESULT", "unknown"), environment.get("EXIT_STATUS", ""))

    @property
    def needs_no_alert(self) -> bool:
        """Whether the run has reported its own error. After a success, the next run has begun, and reports a killed one itself."""
        is_own = self.status.isdecimal() and ExitStatus.USAGE <= int(self.status) < _FIRST_OF_SYSTEMD
        return self.result == "success" or (self.result == "exit-code" and is_own)

    def __str__(self) -> str:
        text = f"the systemd unit failed with result `{self.result}` and status {self.status or 'unknown'}"
        if self.result == "exit-code" and self.status in _STEPS:
            return f"{text}: systemd {_STEPS[self.status]}"
        return f"{text}: {_RESULTS[self.result]}" if self.result in _RESULTS else text


def explain_failure(result: UnitResult, cluster: str, directories: Iterable[Path], host: Host) -> str:
    """`result` with the error in the unit's journal, and with those of the `directories` whose disk is full."""
    units = (f"{deployment_name(cluster)}.service", f"backstay@{cluster}.service")
    journal = next(filter(None, (host.journal(unit, _JOURNAL_LINES) for unit in units)), ())
    parts = [str(result)]
    if error := last_error(journal):
        parts.append(f'the journal shows "{error}"')
    return "; ".join((*parts, *_full_disks(directories)))


def last_error(journal: Sequence[str]) -> str:
    """The newest error of the last run in `journal`; empty if it has none."""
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
