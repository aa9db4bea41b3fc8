"""Causes in the life of a cluster: servers that their own cluster refuses, and lists of members that etcd cannot read.

`rules` has the order of all rules.
"""

from __future__ import annotations

from backstay.doctor import server_reasons, unjoined_members
from backstay.doctor.rule import DOWN, Rule

RULES_OF_SERVERS = (
    Rule(
        "server-not-running",
        frozenset({"server-refuses"}),
        server_reasons.describe,
        server_reasons.next_command,
        explains=DOWN | frozenset({"server-not-running", "etcd-not-listening", "member-unreachable", "no-quorum"}),
    ),
)
"""They come first: the server names its reason, and its journal also has messages of many other programs."""

RULES_OF_MEMBERS = (
    Rule(
        "database-damaged",
        frozenset({"member-list-damaged"}),
        "etcd panics at each start, because its list of members contradicts its log; the keys and values are not affected",
        unjoined_members.rewrite_members,
        explains=DOWN | frozenset({"etcd-not-listening", "member-unreachable", "no-quorum", "api-server-not-ready"}),
    ),
)
