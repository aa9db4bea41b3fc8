"""The form of a pattern for a message in etcd's log. `etcd_signatures` and `host_signatures` have the patterns."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from backstay.doctor.facts import Facts
from backstay.errors.findings import FindingKind

Condition = Callable[[Facts], bool]


class Refusal(NamedTuple):
    """A regular expression for etcd's message, and the finding that the message proves.

    `holds` tests whether the problem still exists, and `applies` whether the message has this meaning on this host.
    """

    words: str
    proves: FindingKind
    holds: Condition = lambda facts: True
    applies: Condition = lambda facts: True
