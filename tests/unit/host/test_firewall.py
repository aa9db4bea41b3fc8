"""A rule counts as dropping a new connection only if no rule before it may admit that."""

import pytest

from backstay.host.firewall import NewConnection, dropping_rule

PEER = NewConnection(port=2380, interface="eth0")
OLD = "ct state established,related counter packets 9 bytes 99 accept"


def ruleset(policy: str, *rules: str, other: tuple[str, ...] = (), family: str = "inet") -> str:
    def chain(name: str, lines: tuple[str, ...]) -> str:
        return f"\tchain {name} {{\n" + "".join(f"\t\t{line}\n" for line in lines) + "\t}\n"

    hook = f"type filter hook input priority filter; policy {policy};"
    return f"table {family} filter {{\n{chain('input', (hook, *rules))}\n{chain('other', other)}}}\n"


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (ruleset("accept", "tcp dport 2380 ct state new drop"), "chain input: tcp dport 2380 ct state new drop"),
        (ruleset("accept", OLD, 'iifname "eth0" tcp dport { 22, 2379-2380 } reject with tcp reset'), "2379-2380"),
        (ruleset("accept", "tcp dport 2380 tcp flags syn / syn,ack drop"), "tcp flags syn"),
        (ruleset("drop", OLD, 'iif "lo" accept', "tcp dport 22 accept", "udp dport 2380 accept"), "policy drop"),
        (ruleset("drop", "jump other", other=(OLD, "meta l4proto icmp accept", "return")), "policy drop"),
        (ruleset("accept", "jump other", other=('tcp dport 2380 drop comment "accept"',)), "chain other: tcp dport"),
    ],
)
def test_the_rule_that_drops_new_connections_is_quoted(rules: str, expected: str) -> None:
    assert expected in dropping_rule(rules, PEER)


@pytest.mark.parametrize(
    "rules",
    [
        "",
        ruleset("accept"),
        ruleset("accept", 'iifname "eth1" tcp dport 2380 drop'),
        ruleset("accept", "ip saddr != 10.0.0.0/8 tcp dport 2380 drop"),
        ruleset("accept", "tcp dport != 2380 drop", "ct state invalid drop"),
        ruleset("accept", "ip saddr @members accept", "tcp dport 2380 drop"),
        ruleset("accept", "jump other", other=("ip saddr 10.0.0.0/8 return", "tcp dport 2380 drop")),
        ruleset("accept", "meta mark 0x8000 jump other", other=("drop",)),
        ruleset("drop", 'iifname "eth*" accept'),
        ruleset("drop", "tcp dport @open accept"),
        ruleset("drop", "ct state vmap { new : jump other }"),
        ruleset("drop", "goto other", other=("accept",)),
        ruleset("drop", "jump other", other=("jump other",)),
        ruleset("drop", family="ip6"),
    ],
)
def test_a_firewall_that_may_admit_the_other_members_is_not_quoted(rules: str) -> None:
    assert dropping_rule(rules, PEER) == ""
