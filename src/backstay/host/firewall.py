"""Searches the output of `nft list ruleset` for a firewall rule that drops all new connections to a port.

Such a rule goes unnoticed until an existing connection closes, and it cannot be detected by connecting from this host.
The analysis avoids false alarms: a rule with an unrecognised condition may count as accepting the connection, but never
as dropping it.
"""

import re
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum

from backstay.host.commands import run_command

COMMAND_SECONDS = 1.0
"""The timeout for `nft` and `ip`. It is short because listing the rules can be very slow on a node with many Services."""

_TABLE = re.compile(r"^table (\S+) \S+ \{$(.*?)^\}", re.MULTILINE | re.DOTALL)
_CHAIN = re.compile(r"^\tchain (\S+) \{$(.*?)^\t\}", re.MULTILINE | re.DOTALL)
_INPUT_HOOK = re.compile(r"type filter hook input .*policy (accept|drop);")
_WITHOUT_EFFECT = re.compile(r'\bcomment "[^"]*"|\bcounter(?: packets \d+ bytes \d+)?')
_VERDICT = re.compile(r"(?:^| )(accept|drop|return|reject|queue|jump|goto)\b(.*)$")
_CONDITION = re.compile(
    r"(iifname|iif|ct state|meta l4proto|ip protocol|tcp dport|udp dport|udp sport|icmp type|icmpv6 type|tcp flags) "
    r"(\{[^}]*\}|syn / \S+|[\w\",.-]+(?= |$))"
)
_MOST_JUMPS = 16


class _Match(IntEnum):
    NO = 0
    MAYBE = 1
    YES = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class NewConnection:
    """The first packet of an incoming TCP connection to `port` on `interface`."""

    port: int
    interface: str
    is_ipv6: bool = False


def read_dropping_rule(port: int, source: str) -> str:
    """Return the firewall rule that drops connections to `port` from IP address `source`. The result is empty if there
    is none, or if `nft` or `ip` is missing or times out.
    """
    nft = shutil.which("nft")
    ip = shutil.which("ip")
    if nft is None or ip is None:
        return ""
    route = run_command([ip, "-oneline", "route", "get", source], variables=(), timeout=COMMAND_SECONDS).stdout
    interface = re.search(r" dev (\S+)", route)
    if interface is None:
        return ""
    ruleset = run_command([nft, "list", "ruleset"], variables=(), timeout=COMMAND_SECONDS).stdout
    return dropping_rule(ruleset, NewConnection(port=port, interface=interface[1], is_ipv6=":" in source))


def dropping_rule(ruleset: str, connection: NewConnection) -> str:
    """Return the chain and the rule or policy in `ruleset` that definitely drops `connection`, or an empty string if
    there is none.
    """
    families = ("inet", "ip6" if connection.is_ipv6 else "ip")
    for family, table in _TABLE.findall(ruleset):
        chains = {name: body.strip().splitlines() for name, body in _CHAIN.findall(table) if family in families}
        for name, rules in chains.items():
            hook = _INPUT_HOOK.search(rules[0]) if rules else None
            if hook is None:
                continue
            rule = _walk(name, chains, connection, _Match.YES, depth=0)
            if rule is None and hook[1] == "drop":
                return f"chain {name}: policy drop"
            if rule:
                return rule
    return ""


def _walk(
    name: str, chains: Mapping[str, Sequence[str]], connection: NewConnection, reached: _Match, *, depth: int
) -> str | None:
    """Evaluate an nftables chain for a new connection. Return one of the following:

    * the rule that drops the connection
    * an empty string if the connection may be accepted
    * None if the chain makes no decision
    """
    if depth > _MOST_JUMPS:
        return ""
    for line in chains.get(name, ()):
        rule = " ".join(_WITHOUT_EFFECT.sub("", line).split())
        # These rules are not evaluated, so assume that they may accept the packet.
        if " vmap " in rule or "xt target" in rule:
            return ""
        verdict = _VERDICT.search(rule)
        if verdict is None or _INPUT_HOOK.search(rule):
            continue
        own = _match(rule[: verdict.start()], connection)
        match = min(reached, own)
        if match is _Match.NO:
            continue
        if verdict[1] in ("drop", "reject"):
            decided = f"chain {name}: {rule}" if match is _Match.YES else None
        elif verdict[1] == "jump":
            decided = _walk(verdict[2].strip(), chains, connection, match, depth=depth + 1)
        elif verdict[1] == "return" and own is _Match.YES:
            return None
        elif verdict[1] == "return":
            reached = _Match.MAYBE
            decided = None
        else:
            decided = ""
        if decided is not None:
            return decided
    return None


def _match(conditions: str, connection: NewConnection) -> _Match:
    known = [_match_one(name, values, connection) for name, values in _CONDITION.findall(conditions)]
    rest = _Match.MAYBE if _CONDITION.sub("", conditions).strip() else _Match.YES
    return min([rest, *known])


def _match_one(name: str, text: str, connection: NewConnection) -> _Match:
    values = [value.strip(' "') for value in text.strip("{}").split(",")]
    if name == "tcp flags":
        return _Match.YES if text.startswith("syn") and "," not in text.partition("/")[0] else _Match.MAYBE
    if name == "tcp dport":
        return _match_port(values, connection.port)
    if any("*" in value for value in values):
        return _Match.MAYBE
    own = {"iifname": connection.interface, "iif": connection.interface, "ct state": "new"}.get(name, "tcp")
    return _Match.YES if own in values else _Match.NO


def _match_port(values: Sequence[str], port: int) -> _Match:
    ranges = [value.split("-") for value in values]
    if not all(end.isdecimal() for ends in ranges for end in ends):
        return _Match.MAYBE
    return _Match.YES if any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges) else _Match.NO
