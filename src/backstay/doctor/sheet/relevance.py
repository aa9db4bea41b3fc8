"""Decide when `doctor` displays its fact sheet (the table of everything it observed), and which suggested commands are
redundant when it does.
"""

import re

from backstay.doctor.chain import Fault, Role
from backstay.doctor.sheet.cells import FactSheet, Row

_READS_A_LOG = re.compile(r"[^#]*\b(?:journalctl|tail -n|(?:crictl|docker|kubectl -n \S+) logs) ")
_ONLY_EFFECTS = ("quorum-lost", "member-unreachable", "etcd-not-running", "host-unreachable", "not-healthy")
"""Causes that identify what is broken but not why."""


def is_needed(sheet: FactSheet, fault: Fault | None, *, cause: str, decision: str, next_command: str) -> bool:
    """Check whether the fact sheet should be displayed. It is normally omitted if everything is healthy or `doctor` has
    a confirmed cause and a remedy.
    """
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
    """Return `command`, or an empty string if it would only print a log that is already quoted in `doctor`'s table of
    observations.
    """
    return "" if reads_log(command) and quotes_logs(sheet) else command


def reads_log(command: str) -> bool:
    """Check whether `command` prints the tail of a log. Text in a trailing shell comment is ignored."""
    return _READS_A_LOG.match(command) is not None


def quotes_logs(sheet: FactSheet) -> bool:
    """Check whether `doctor`'s table of observations already quotes the logs, in which case there is no need to suggest
    reading them.
    """
    has_quote = any('"' in cell.text for cell in sheet.cells_in(Row.API_SERVER))
    return has_quote or bool(sheet.cells_in(Row.LOG))
