"""Whether etcd's user can open its data and its keys. The usual reason for a problem is a restore by root."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

CLOSED_TO_ETCD = findings.declare(
    "closed-to-etcd",
    Severity.ERROR,
    "etcd does not run as root, and its user has no permission to open a file that etcd needs. Often root has restored "
    "the data.",
    "give the data directory to etcd's user with `sudo chown -R USER: DIR`; if etcd cannot open a private key, use "
    "`sudo chown USER: FILE`",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """One finding for each directory tree or key that this user cannot open."""
    for closed in facts.start.closed:
        yield CLOSED_TO_ETCD.at(str(closed.path), f"the owner is {closed.owner}, but etcd runs as {facts.start.user}")


CHECK = Check("owners", "files that etcd's user cannot open", examine)
