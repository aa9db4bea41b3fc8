"""Suggests commands for an etcd whose network is wrong: addresses, host names, proxies and firewalls.

Pure, except that some functions search files of this host for a text. Called by the rules.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from backstay.doctor import commands, setting_commands, supervisor
from backstay.doctor.certificate_commands import correct_certificates
from backstay.doctor.checks.addresses import refused_address
from backstay.doctor.checks.api_server_address import wrong_server
from backstay.doctor.checks.connections import unknown_name
from backstay.doctor.checks.peers import own_member
from backstay.doctor.corrections import contains, replace_path, sed_pattern, text_of
from backstay.doctor.facts import Facts, RestoreSource
from backstay.doctor.firewall import open_ports
from backstay.doctor.wrong_settings import Mistake, own_address
from backstay.errors.suggest import Command, arguments, on_host
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind
from backstay.host.service_commands import control, restart_changed

_LOOPBACK = ("127.0.0.1", "::1", "localhost")
_LISTENING = ("listen-client-urls", "listen-peer-urls", "listen-metrics-urls")
_OWN = (*_LISTENING, "advertise-client-urls", "initial-advertise-peer-urls")
"""Flags whose addresses are all of this host."""
_PROXIES = "HTTP_PROXY HTTPS_PROXY ALL_PROXY http_proxy https_proxy all_proxy"
_PRIVATE = "127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,.svc,.cluster.local"


def correct_address(facts: Facts) -> str:
    """Give this host its old address back, because certificates and other hosts use that address too.

    If the host has no data, correct the setting instead. Correct it too if the address belongs to another member, or if a cloud
    translates it. k3s and RKE2 can start with a new address.
    """
    refused, and_start = refused_address(facts), supervisor.and_start(facts)
    if refused == "::1" and "127.0.0.1" in facts.start.addresses:
        corrected = _rename_host(facts, "::1", "127.0.0.1", _OWN)
        allow = corrected or suggest("sudo sysctl -w net.ipv6.conf.lo.disable_ipv6=0")
        return suggest("{}{}", allow, and_start, note="IPv6 is off on this host")
    if refused in _LOOPBACK:
        why = "the loopback interface is down, so no program can use 127.0.0.1"
        return suggest("sudo ip link set lo up{}", and_start, note=why)
    hosts = facts.root / "etc/hosts"
    if refused and contains(hosts, refused) and not any(refused in value for value in _flag_values(facts)):
        why = f"a name in etcd's settings has the address {refused} in this file; localhost must be 127.0.0.1"
        if re.search(rf"^{re.escape(refused)}\s.*\blocalhost\b", text_of(hosts), re.MULTILINE):
            return suggest("sudo sed -i {} {}{}", f"s/^{sed_pattern(refused)}/127.0.0.1/", hosts, and_start, note=why)
        return suggest("sudo grep -n {} {}", refused, hosts, note=why)
    if supervisor.server_of(facts) is None:
        return _correct_missing(facts, _missing_address(facts), and_start)
    if any(member.serves for member in facts.others):
        return commands.bring_back(facts)
    anew = commands.restored(facts, RestoreSource(facts.data_dir or Path("DIRECTORY"), facts.revision or 0))
    return suggest("ip -brief address", note=f"give this host its old address back; if it is gone for good: {anew}")


def _correct_missing(facts: Facts, wrong: str, and_start: Command) -> str:
    installation = facts.installation
    assert installation is not None
    own = own_address(installation, facts.start.addresses)
    if (here := _listed_here(facts, wrong)) is not None:
        name, address = here
        why = f"{wrong} is the address of another member; this host is {name}"
        corrected = _rename_host(facts, wrong, address, _OWN, name)
        return suggest("{}{}", corrected, and_start, note=why) if corrected else setting_commands.correct_setting(facts)
    if wrong and _is_translated(wrong, facts.start.addresses):
        why = f"the cloud translates {wrong}, so etcd can only advertise this address, and not listen on it"
        if corrected := _rename_host(facts, wrong, own or "0.0.0.0", _LISTENING):
            return suggest("{}{}", corrected, and_start, note=why)
    source = next((file for file in setting_commands.sources_of(facts) if wrong and contains(file, wrong)), None)
    if facts.has_no_data and source is not None and own:
        return suggest("{}{}", replace_path(wrong, own, source), and_start)
    if facts.has_no_data or not wrong:
        return setting_commands.correct_setting(facts)
    why = (
        "only if no other host has this address, because a copy of a member damages the cluster; this gives the host its old "
        "address until the next boot, so add it to the network settings too"
    )
    give = "ping -c 1 127.0.0.1 >/dev/null && ! ping -c 1 -W 2 {} && sudo ip address add {}/32 dev lo{}"
    return suggest(give, Command(wrong), Command(wrong), and_start, note=why)


def _listed_here(facts: Facts, wrong: str) -> tuple[str, str] | None:
    """The name and address of this host in --initial-cluster if `wrong` is the address of another member there.

    Often the settings were copied from the other member. If this host took its address, both hosts would fail.
    """
    assert facts.installation is not None
    own = own_member(facts)
    if own is not None and any(urlsplit(url).hostname == wrong for url in own.peer_urls):
        return None  # `wrong` is the address of this member, and the hosts have swapped their addresses
    parts = (part.strip().partition("=") for part in facts.installation.flags.get("initial-cluster", "").split(","))
    listed = {urlsplit(url).hostname or "": name for name, _, url in parts}
    here = next((host for host in listed if host in facts.start.addresses and host not in _LOOPBACK), "")
    return (listed[here], here) if here and wrong in listed else None


def _is_translated(address: str, own: Iterable[str]) -> bool:
    """Whether `address` is public, and this host has only private addresses of the same kind (IPv4 or IPv6)."""
    public = ip_address(address)
    same_kind = (candidate for candidate in map(ip_address, own) if candidate.version == public.version)
    return public.is_global and not any(candidate.is_global for candidate in same_kind)


def _rename_host(facts: Facts, wrong: str, right: str, names: Iterable[str], name: str = "") -> Command:
    """Write the address `right` in place of `wrong` into the flags `names`, and `name` as the member's name."""
    assert facts.installation is not None
    flags = facts.installation.flags
    found = [
        Mistake("", flag, _moved(flags[flag], wrong, right))
        for flag in names
        if f"//{_in_url(wrong)}" in flags.get(flag, "")
    ]
    if name and name != flags.get("name", name):
        found.append(Mistake("", "name", name))
    return setting_commands.write_values(facts, found)


def _moved(urls: str, wrong: str, right: str) -> str:
    """The addresses of a setting with another host. 0.0.0.0 includes all other addresses."""
    moved = [url.strip().replace(f"//{_in_url(wrong)}:", f"//{_in_url(right)}:") for url in urls.split(",")]
    return ",".join(dict.fromkeys([url for url in moved if "//0.0.0.0:" in url] or moved))


def _in_url(host: str) -> str:
    return f"[{host}]" if ":" in host else host


def _flag_values(facts: Facts) -> Iterable[str]:
    return facts.installation.flags.values() if facts.installation is not None else ()


def _missing_address(facts: Facts) -> str:
    """The first IP address in etcd's listen flags that this host does not have; "" if there is none."""
    flags = facts.installation.flags if facts.installation is not None else {}
    urls = [url for name in _LISTENING for url in flags.get(name, "").split(",")]
    hosts = [
        host for url in urls if (host := urlsplit(url.strip()).hostname) and re.fullmatch(r"[\d.]+|[\da-f:]+", host)
    ]
    return next(
        (candidate for candidate in hosts if candidate not in (*facts.start.addresses, *_LOOPBACK, "0.0.0.0", "::")), ""
    )


def listen_for_members(facts: Facts) -> str:
    """Let etcd accept connections of members on other hosts."""
    installation = facts.installation
    assert installation is not None
    own = own_address(installation, facts.start.addresses) or "0.0.0.0"
    told = installation.flags.get("listen-peer-urls", "http://localhost:2380")
    right = re.sub(r"//(?:127\.[\d.]+|localhost|\[::1\])", f"//{own}", told)
    corrected = setting_commands.write_values(facts, [Mistake("", "listen-peer-urls", right)])
    if corrected:
        return suggest("{}{}", corrected, supervisor.and_start(facts))
    note = f"add --listen-peer-urls={right}{supervisor.then_start(facts)}"
    return suggest("sudo grep -n initial {}", arguments(setting_commands.sources_of(facts)), note=note)


def correct_host_name(facts: Facts) -> str:
    """Show the address of a host name, or correct it in /etc/hosts."""
    lines = facts.start.lines
    name, hosts, and_start = unknown_name(lines) or "NAME", facts.root / "etc/hosts", supervisor.and_start(facts)
    if name == "localhost":
        return suggest("echo {} | sudo tee -a {}{}", "127.0.0.1 localhost", hosts, and_start)
    own = own_address(facts.installation, facts.start.addresses) if facts.installation is not None else ""
    if own and re.search(rf"^127\.0\.1\.1\s.*\b{re.escape(name)}\b", text_of(hosts), re.MULTILINE):
        why = f"{name} must have an address that the other members can reach"
        return suggest("sudo sed -i {} {}{}", rf"s/^127\.0\.1\.1\b/{own}/", hosts, and_start, note=why)
    line = suggest("echo {} | sudo tee -a /etc/hosts", f"ADDRESS {name}")
    why = f"if this prints no address, or a wrong one, correct DNS, or run this on each host: {line}"
    return suggest("getent hosts {}", name, note=f"{why}{supervisor.then_start(facts)}")


def go_without_proxy(facts: Facts) -> str:
    """Let etcd connect to the other members directly."""
    installation, server = facts.installation, supervisor.server_of(facts)
    assert installation is not None
    if server is not None:  # it needs the proxy for images
        name, restart = server.unit.removesuffix(".service"), control(facts.services, "restart", server.unit)
        path = Path("/etc/default", name)
        files = (path, Path("/etc/sysconfig", name), Path("/etc/systemd/system", f"{server.unit}.env"))
        told = [file for file in files if contains(facts.root / file.relative_to("/"), "NO_PROXY=")]
        if told:  # the last line counts, so a new line would replace it, or be ignored
            then = f"add the addresses of all servers; then: {restart}"
            return suggest("sudo grep -n NO_PROXY {}", arguments(told), note=then)
        return suggest("echo {} | sudo tee -a {} && {}", f"NO_PROXY={_PRIVATE}", path, restart)
    if installation.kind is InstallationKind.SYSTEMD and not installation.image:
        unset = setting_commands.drop_in(facts, [f"UnsetEnvironment={_PROXIES}"], "90-proxy.conf")
        return suggest(
            "{}{}", unset, supervisor.and_start(facts), note="etcd needs no proxy to reach the other members"
        )
    note = f"delete these variables, because etcd needs no proxy{supervisor.then_start(facts)}"
    return suggest("sudo grep -in -A 1 _proxy {}", arguments(setting_commands.sources_of(facts)), note=note)


def ask_refusing_member(facts: Facts) -> str:
    """Run doctor on the host of a member that refuses this member's certificate."""
    other = next((host for member in facts.others if member.is_running and (host := urlsplit(member.url).hostname)), "")
    if not other or "ssh" in facts.missing_programs:
        return correct_certificates(facts)
    return on_host(
        other, suggest("sudo backstay doctor", note="the log of etcd there says what is wrong with the certificate")
    )


def open_peer_port(facts: Facts) -> str:
    """Open etcd's ports in the firewall of this host."""
    why = (
        "do this on the host of each member; in a cloud, the security groups must allow TCP 2379-2380 between them too"
    )
    return suggest("{}", open_ports(facts), note=why)


def correct_etcd_servers(facts: Facts) -> str:
    """Write the address of this host's etcd into the settings of the API server."""
    installation, server = facts.installation, facts.api_server
    assert installation is not None
    assert server is not None
    wrong = wrong_server(facts)
    right = next((url for url in installation.client_urls if urlsplit(url).hostname == urlsplit(wrong).hostname), "")
    return _correct_api_server(facts, "etcd-servers", wrong, right or installation.endpoint)


def correct_etcd_authority(facts: Facts) -> str:
    """Let the API server trust the CA that has signed etcd's certificate."""
    installation, server = facts.installation, facts.api_server
    assert installation is not None
    assert server is not None
    shown = (certificate for certificate in facts.certificates if certificate.path == installation.paths["cert-file"])
    right = next((certificate.authority for certificate in shown if certificate.is_issued_by_authority), None)
    paths = (server.paths["etcd-cafile"], right)
    wrong, wanted = (f"/{path.relative_to(facts.root)}" if path is not None else "" for path in paths)
    return _correct_api_server(facts, "etcd-cafile", wrong, wanted)


def _correct_api_server(facts: Facts, name: str, wrong: str, right: str) -> str:
    """Change the value of one flag of the API server, or show its line."""
    server = facts.api_server
    assert server is not None
    sources, restart = server.sources or (server.manifest,), restart_changed(facts.services, server.unit)
    before = f"({name}[= ][^ ]*)"
    has_it = (file for file in server.sources if re.search(before + re.escape(wrong), text_of(file)))
    source = next(has_it, None) if server.unit else server.manifest
    if source is None or not right:
        then = f"; then: {restart}" if server.unit else ""
        why = f"write {right or 'the path of the CA that has signed the certificate of etcd'} into this flag{then}"
        return suggest("sudo grep -n {} {}", name, arguments(sources), note=why)
    written = setting_commands.replace_after(before, wrong, right, source)
    if server.unit:
        return suggest("{} && {}", written, restart)
    return suggest("{}", written, note="the kubelet then starts the API server again")
