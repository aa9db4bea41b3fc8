"""Finds wrong values among etcd's settings, and the right values if the facts about this host show them. Pure.

The check `settings` reports the wrong values, and `setting_commands` replaces them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_address
from itertools import combinations
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.doctor.etcd_flags import CIPHER_SUITES, NUMBERS
from backstay.host.discovery import Installation

ADVERTISED = "initial-advertise-peer-urls"
DEFAULT_PEER_URL = "http://localhost:2380"
OF_SYSTEMD = re.compile(r"[A-Z]\w+=")
"""The beginning of a setting in a unit, such as `Restart=on-failure`."""
REDIRECTION = re.compile(r"[\d&]?[<>]")


_EVERYWHERE = frozenset({"0.0.0.0", "[::]"})
_LISTENING = ("listen-client-urls", "listen-peer-urls", "listen-metrics-urls")


class Mistake(NamedTuple):
    """One wrong setting, with the reason.

    `right` is the value that the setting `name` must get. Both are empty if this host does not show the right value.
    """

    why: str
    name: str = ""
    right: str = ""

    def __str__(self) -> str:
        return f"{self.why}; write --{self.name}={self.right}" if self.right else self.why


def in_flags(installation: Installation, addresses: frozenset[str]) -> Iterator[Mistake]:
    """Values that etcd refuses at each start. `addresses` are the IP addresses of this host."""
    flags = installation.flags
    if installation.strays:
        word = installation.strays[0]
        yield Mistake(f"`{word}` is among etcd's flags, but is not a flag{_why_among_flags(word)}")
    for name in sorted(NUMBERS & flags.keys()):
        if not flags[name].strip().removeprefix("-").isdigit():
            yield Mistake(f"--{name}={flags[name]} is not a whole number", name, _as_number(flags[name]))
    for name in (*_LISTENING, "advertise-client-urls", ADVERTISED):
        for url in _urls(flags, name):
            if why := _why_no_url(url):
                host = own_address(installation, addresses) or ("0.0.0.0" if name in _LISTENING else "")
                is_known = bool(host) or "//:" not in url
                right = flags[name].replace(url, _corrected(url, name, flags, host)) if is_known else ""
                yield Mistake(f"--{name} has {url}, {why}", name, right)
    for name in _LISTENING:
        if named := [url for url in _urls(flags, name) if not (_is_address(url) or _why_no_url(url))]:
            right = _with_own_address(installation, name, [urlsplit(url).hostname or "" for url in named], addresses)
            yield Mistake(f"--{name}={named[0]} has a host name, and etcd listens on IP addresses only", name, right)
    yield from _overlapping(flags)
    if installation.has_own_network:
        for name in _LISTENING:
            outside = [own for url in _urls(flags, name) if (own := urlsplit(url).hostname or "") in addresses]
            if outside and not outside[0].startswith("127.") and outside[0] != "::1":
                why = f"--{name} has {outside[0]}, an address of the host, but the container has its own network"
                yield Mistake(why, name, flags[name].replace(f"//{outside[0]}", "//0.0.0.0"))
    if flags.get("listen-client-urls") and not flags.get("advertise-client-urls") and "config-file" not in flags:
        why = "--listen-client-urls is set, but --advertise-client-urls is not; etcd needs both"
        right = _with_own_address(installation, "listen-client-urls", ["0.0.0.0", "[::]"], addresses)
        yield Mistake(why, "advertise-client-urls", re.sub(r"(:\d+)/", r"\1", right))
    for side, name in (("", "listen-client-urls"), ("peer-", "listen-peer-urls")):
        is_encrypted = any(url.startswith("https:") for url in _urls(flags, name))
        has_pair = flags.get(f"{side}cert-file") and flags.get(f"{side}key-file")
        if is_encrypted and not has_pair and flags.get(f"{side}auto-tls", "false") == "false":
            yield Mistake(f"--{name} has an https address, but --{side}cert-file and --{side}key-file are not both set")
    for suite in filter(None, (entry.strip() for entry in flags.get("cipher-suites", "").split(","))):
        if suite not in CIPHER_SUITES:
            yield Mistake(f"--cipher-suites has {suite}, which etcd does not know")
    state = flags.get("initial-cluster-state", "new")
    if state not in ("new", "existing"):
        yield Mistake(f"--initial-cluster-state={state} is neither new nor existing")
    heartbeat, election = flags.get("heartbeat-interval", "100"), flags.get("election-timeout", "1000")
    if heartbeat.isdigit() and election.isdigit() and int(election) < 5 * int(heartbeat):
        why = f"--election-timeout={election} is less than five times --heartbeat-interval={heartbeat}"
        yield Mistake(why, "election-timeout", str(10 * int(heartbeat)))


def _overlapping(flags: Mapping[str, str]) -> Iterator[Mistake]:
    """The first two addresses that etcd cannot use together: 0.0.0.0 includes every other address with the same port."""
    listening = [(name, url) for name in _LISTENING for url in _urls(flags, name) if url.startswith("http")]
    for (name, url), (other_name, other) in combinations(listening, 2):
        (host, port), (other_host, other_port) = _host_and_port(url), _host_and_port(other)
        includes = host != other_host and not _EVERYWHERE.isdisjoint((host, other_host))
        if port == other_port and (includes or (host == other_host and name != other_name)):
            broad = url if host in _EVERYWHERE else other
            kept = [
                listen_url
                for listen_url in _urls(flags, name)
                if _host_and_port(listen_url)[1] != port or listen_url == broad
            ]
            why = f"--{name} has {url}, and --{other_name} has {other}, but etcd cannot listen twice at one port"
            yield Mistake(why, name, ",".join(kept) if name == other_name else "")
            return


def _host_and_port(url: str) -> tuple[str, str]:
    """The host and the port of an address."""
    host, _, port = url.partition("://")[2].rpartition(":")
    return host, port


def _why_no_url(url: str) -> str:
    """Why etcd refuses the form of an address; "" if the form is right."""
    if url.startswith("unix"):
        return ""
    if "://" not in url:
        return "which does not begin with http:// or https://"
    _, _, rest = url.partition("://")
    if "/" in rest:
        return "and etcd accepts nothing after the port, not even a slash"
    if rest.startswith(":") and not rest.startswith("::"):
        return "which has no IP address; maybe a variable is empty"
    if _lacks_brackets(rest):
        return "whose IPv6 address needs brackets"
    return "" if re.search(r":\d+$", rest) else "which has no port"


def _corrected(url: str, name: str, flags: Mapping[str, str], host: str) -> str:
    """The address in the form that etcd accepts, with `host` if it has none."""
    side = "peer-" if "peer" in name else ""
    if "://" not in url:
        url = f"{'https' if flags.get(f'{side}cert-file') else 'http'}://{url}"
    scheme, _, rest = url.partition("://")
    rest = rest.partition("/")[0]
    if _lacks_brackets(rest):
        address, _, port = rest.rpartition(":")
        rest = f"[{address}]:{port}"
    if rest.startswith(":"):
        rest = f"{host}{rest}"
    return f"{scheme}://{rest}" if re.search(r":\d+$", rest) else f"{scheme}://{rest}:{2380 if side else 2379}"


def _lacks_brackets(rest: str) -> bool:
    """Whether `rest` is an IPv6 address and a port without brackets."""
    return bool(re.fullmatch(r"[\da-f:]*:[\da-f:]*:\d{4,5}", rest, re.IGNORECASE))


def in_membership(installation: Installation, addresses: frozenset[str]) -> Mistake | None:
    """The mistake if --initial-cluster does not list this member; None if it does. A member without data must be listed."""
    flags, name = installation.flags, installation.name
    listed = [part.strip().partition("=")[::2] for part in flags.get("initial-cluster", "").split(",") if "=" in part]
    if not listed:
        return None
    own = {url.rstrip("/") for member_name, url in listed if member_name == name}
    if not own:
        here = [member_name for member_name, url in listed if urlsplit(url).hostname in addresses] or [
            member_name for member_name, _ in listed
        ]
        why = f"--name is {name}, and --initial-cluster has {', '.join(sorted({member_name for member_name, _ in listed}))}"
        return Mistake(why, "name", here[0] if len(set(here)) == 1 else "")
    advertised = {url.rstrip("/") for url in _urls(flags, ADVERTISED)} or {DEFAULT_PEER_URL}
    if advertised < own:
        return Mistake(
            f"--initial-cluster has the name {name} for {len(own)} members, but each member needs its own name"
        )
    if _plain(own) == _plain(advertised) or (_has_names(own) and DEFAULT_PEER_URL not in advertised):
        return None  # etcd looks up host names, and two different names may have the same address
    if known_as := next(
        (member_name for member_name, url in listed if member_name != name and url.rstrip("/") in advertised), ""
    ):
        why = f"--name is {name}, but --initial-cluster has the name {known_as} for the address of this host"
        return Mistake(why, "name", known_as)
    told, wanted = ",".join(sorted(advertised)), ",".join(sorted(own))
    why = f"--initial-cluster has {wanted} for {name}, but --{ADVERTISED} is {told}"
    if {urlsplit(url).hostname or "" for url in own} <= addresses or _has_names(own):
        return Mistake(why, ADVERTISED, wanted)
    return Mistake(why, "initial-cluster", flags["initial-cluster"].replace(f"{name}={wanted}", f"{name}={told}"))


def in_joining(installation: Installation) -> Mistake | None:
    """The mistake if a new member shall join a cluster, and its settings name no other member."""
    flags = installation.flags
    others = [part for part in flags.get("initial-cluster", "").split(",") if "=" in part]
    others = [part for part in others if part.strip().partition("=")[0] != installation.name]
    if flags.get("initial-cluster-state") != "existing" or others or flags.keys() & {"discovery", "discovery-srv"}:
        return None
    return Mistake(
        "--initial-cluster names no other member, but --initial-cluster-state is existing: add NAME=URL of each member"
    )


def _why_among_flags(word: str) -> str:
    """Why systemd passes a word to etcd that is not one of its flags; "" for an unknown reason."""
    if word == "\\":
        return ", so systemd ignores the lines below ExecStart=: a line continues only if it ends with one backslash, and no space"
    if OF_SYSTEMD.match(word):
        return ": the line above it ends with a backslash, which joins the two lines"
    if REDIRECTION.match(word):
        return ": systemd starts programs without a shell, so it cannot write their output to a file in this way"
    return ""


def _urls(flags: Mapping[str, str], name: str) -> list[str]:
    return [url for part in flags.get(name, "").split(",") if (url := part.strip())]


def _is_address(url: str) -> bool:
    """Whether etcd can listen at `url`. etcd accepts IP addresses and `localhost`, but no other host names."""
    if url.startswith("unix"):
        return True
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or bool(ip_address(host.partition("%")[0]))
    except ValueError:
        return False


def own_address(installation: Installation, addresses: frozenset[str]) -> str:
    """The IPv4 address of this host that etcd's settings contain, or else its only IPv4 address; "" if several are possible."""
    known = [address for address in addresses if ":" not in address and not address.startswith("127.")]
    text = " ".join(installation.flags.values())
    named = [candidate for candidate in known if re.search(rf"//{re.escape(candidate)}\b", text)]
    return next((found[0] for found in (named, known) if len(found) == 1), "")


def _with_own_address(installation: Installation, name: str, hosts: list[str], addresses: frozenset[str]) -> str:
    """The URLs of a setting with this host's address in place of `hosts`; "" if that address is unknown."""
    urls, own = installation.flags[name], own_address(installation, addresses)
    if any(f"//{host}" in urls for host in hosts) and not own:
        return ""
    for host in hosts:
        urls = urls.replace(f"//{host}", f"//{own}")
    return urls


def _as_number(text: str) -> str:
    """The number that is meant by a size such as `8G`, which etcd does not accept; "" for other text."""
    found = re.fullmatch(r"(\d+) *([KMGT])(?:i?B)?", text.strip(), re.IGNORECASE)
    return str(int(found[1]) << 10 * (1 + "KMGT".index(found[2].upper()))) if found is not None else ""


def _plain(urls: set[str]) -> set[str]:
    return {url.replace("//localhost:", "//127.0.0.1:") for url in urls}


def _has_names(urls: set[str]) -> bool:
    """Whether a URL has a host name, which only etcd can look up."""
    return not all(_is_address(url) for url in urls)
