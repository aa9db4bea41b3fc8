"""The command that opens etcd's ports in a firewall. Called by `commands` and `network_commands`."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address
from pathlib import PurePath
from urllib.parse import urlsplit

from backstay.doctor.checks.peers import stored_members
from backstay.doctor.facts import Facts
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest


def open_ports(facts: Facts) -> Command:
    """Allow the members to use etcd's ports, or list the rules of a firewall that has no known program.

    The ports stay closed for everybody else, because an etcd without TLS gives its data to every client.
    """
    members = _addresses(facts) or ["MEMBER"]
    if any(
        "firewalld" in (process.name, *(PurePath(word).name for word in process.arguments))
        for process in facts.processes
    ):
        rule = "rule family=ipv{} source address={} port port=2379-2380 protocol=tcp accept"
        rules = [rule.format(6 if ":" in member else 4, member) for member in members]
        opened = [suggest("sudo firewall-cmd --permanent --add-rich-rule={}", rich_rule) for rich_rule in rules]
        return Command(" && ".join([*opened, "sudo firewall-cmd --reload"]))
    try:
        has_ufw = "ENABLED=yes" in (facts.root / "etc/ufw/ufw.conf").read_text(encoding="utf-8")
    except (OSError, ValueError):
        has_ufw = False
    if not has_ufw:
        return suggest("sudo iptables -S | grep -E {}", "DROP|REJECT|23")
    opened = [suggest("sudo ufw allow proto tcp from {} to any port 2379:2380", member) for member in members]
    return Command(" && ".join(opened))


def _addresses(facts: Facts) -> list[str]:
    """The addresses of the members that are known as numbers, which firewalls need."""
    flags = facts.installation.flags if facts.installation is not None else {}
    urls = [part.partition("=")[2] for part in flags.get("initial-cluster", "").split(",")]
    urls += [url for member in stored_members(facts) for url in member.peer_urls]
    found = set()
    for url in urls:
        with suppress(ValueError):
            address = ip_address(urlsplit(url).hostname or "")
            found |= set() if address.is_loopback else {str(address)}
    return sorted(found)
