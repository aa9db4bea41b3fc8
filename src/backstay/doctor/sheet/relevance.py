"""Decides when a screen shows the fact sheet, and what the sheet makes needless."""

import re

from backstay.doctor.chain import Fault, Role
from backstay.doctor.sheet.cells import FactSheet, Row

_READS_A_LOG = re.compile(r"[^#]*\b(?:journalctl|tail -n|(?:crictl|docker|kubectl -n \S+) logs) ")
_ONLY_EFFECTS = ("quorum-lost", "member-unreachable", "etcd-not-running", "host-unreachable", "not-healthy")
"""These causes say what is broken, but not why."""


def is_needed(sheet: FactSheet, fault: Fault | None, *, cause: str, decision: str, next_command: str) -> bool:
    """Whether a person needs the facts: always, unless all is sound, or doctor has a proven cause and its remedy."""
    if not sheet.cells:
        return False
    if cause == "none":
        return bool(sheet.marked)
    if reads_log(next_command) and quotes_logs(sheet):
        return True
    if fault is not None and fault.role in (Role.SYMPTOM, Role.TIMEOUT, Role.DELAY):
        return True
    return cause == "unknown" or (cause in _ONLY_EFFECTS and bool(decision))


def step_beside(sheet: FactSheet, command: str) -> str:
    """`command`, or nothing if it would only print the log that the sheet quotes."""
    return "" if reads_log(command) and quotes_logs(sheet) else command


def reads_log(command: str) -> bool:
    """Whether `command` only prints the end of a log. A log that its comment names does not count."""
    return _READS_A_LOG.match(command) is not None


def quotes_logs(sheet: FactSheet) -> bool:
    """Whether doctor could read the logs. Then it prints their lines, and sends nobody to read them."""
    has_quote = any('"' in cell.text for cell in sheet.cells_in(Row.API_SERVER))
    return has_quote or bool(sheet.cells_in(Row.LOG))
