"""Modes of etcd's data and private keys, which give access to every Secret of the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

MODE_TOO_OPEN = findings.declare(
    "mode-too-open",
    Severity.WARNING,
    "Other users of this host can read or change etcd's data or private keys.",
    "run `sudo backstay doctor --fix`, which gives only the owner access (mode 0700 for directories, 0600 for files)",
)
MODE_REFUSED = findings.declare(
    "mode-refused",
    Severity.ERROR,
    "This release of etcd does not start, because other users of this host can read its data directory (`exist without "
    "desired file permission`).",
    "run `sudo chmod 700 DIR`, where DIR is the data directory; then start etcd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Report every path with more permissions than it needs."""
    for path in facts.paths:
        if path.mode & ~path.wanted_mode & 0o077:
            yield MODE_TOO_OPEN.at(
                f"{path.what} {path.path}", f"mode is {path.mode:04o}, should be {path.wanted_mode:04o}"
            )


CHECK = Check("permissions", "modes of data and keys", examine)
