"""Values that are so large that they slow etcd down: every list of their resource transfers them."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.text.values import size_text

CRITICAL_BYTES = 1_400_000

KEY_LARGE = findings.declare(
    "key-large",
    Severity.WARNING,
    "A value in etcd is larger than 512 KiB. It slows down every request that lists objects of the same type, and "
    "etcd refuses writes of more than 1.5 MiB.",
    "look at the value with `backstay get FILE KEY`, where FILE is a backup; then split the object, or store its data "
    "outside etcd",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """One finding for each of the largest values."""
    for large in facts.large_keys:
        nearly = ", close to etcd's limit of 1.5 MiB" if large.size >= CRITICAL_BYTES else ""
        yield KEY_LARGE.at(large.key, f"{size_text(large.size)} in {large.found_in}{nearly}")


CHECK = Check("large-keys", "values that are too large", examine)
