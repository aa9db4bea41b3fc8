"""Detects invalid etcd settings, and suggests correct values where they can be inferred from the other settings or from
the host. All functions are pure.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from itertools import combinations
from typing import NamedTuple

from backstay.cluster.flag_table import CIPHER_SUITES, NUMBERS, missing_in
from backstay.host.discovery import Installation, etcd_flags
from backstay.host.discovery.urls import (
    ADVERTISED,
    DEFAULT_PEER_URL,
    EVERYWHERE,
    LISTEN_FLAGS,
    host_of,
    initial_cluster,
    is_address,
    own_address,
    port_of,
    urls_of,
    with_host,
)
from backstay.https.loopback import is_loopback
from backstay.server.settings.flag_types import variable_of

OF_SYSTEMD = re.compile(r"[A-Z]\w+=")
"""Matches the start of a systemd unit directive, such as `Restart=on-failure`."""
REDIRECTION = re.compile(r"[\d&]?[<>]")

_UNDEFINED = re.compile(r"flag provided but not defined: -+([\w.-]+)")
_INVALID = re.compile(r'invalid (?:boolean )?value "(.*)" for (?:flag )?-+([\w.-]+)')
_ADVERTISED_AS = {"listen-client-urls": "advertise-client-urls", "listen-peer-urls": ADVERTISED}


class Mistake(NamedTuple):
    """An invalid etcd setting and its correction.

    `name` is the flag, and `right` is the value that it should have. That value is an empty string if the correct value
    is unknown, and None if the flag should be removed.
    """

    why: str
    name: str = ""
    right: str | None = ""

    def __str__(self) -> str:
        return f"{self.why}; use --{self.name}={self.right}" if self.right else self.why


class Fault(Enum):
    """The reason why etcd rejects a setting."""

    UNREADABLE = auto()
    SET_TWICE = auto()
    UNKNOWN = auto()
    INVALID = auto()


def refusals(etcd: Installation, release: str, addresses: frozenset[str]) -> Iterator[tuple[Fault, str]]:
    """Yield the known configuration problems that prevent this etcd `release` from starting, regardless of its data."""
    if etcd.settings_problem:
        yield Fault.UNREADABLE, etcd.settings_problem
    for name in etcd.set_twice:
        yield Fault.SET_TWICE, f"--{name} and {variable_of(name)} are both set"
    for name, why in missing_in(release, etcd.typed):
        yield Fault.UNKNOWN, f"etcd {release} does not support --{name}: {why}"
    for mistake in mistakes(etcd, addresses):
        yield Fault.INVALID, str(mistake)


def refusal_in_log(etcd: Installation, lines: Iterable[str]) -> str:
    """Return the log message in which etcd rejected a flag that is still configured, or an empty string. This catches
    mistyped flags that the flag tables do not cover.
    """
    for line in lines:
        if (found := _UNDEFINED.search(line)) and found[1] in etcd.typed:
            return found[0]
        if (found := _INVALID.search(line)) and found[2] in etcd.typed and etcd.flags.get(found[2]) == found[1]:
            return found[0]
    return ""


def mistakes(etcd: Installation, addresses: frozenset[str]) -> Iterator[Mistake]:
    """Yield the flag values that prevent etcd from starting. `addresses` are this host's IP addresses."""
    flags = etcd.flags
    for word in etcd.strays[:1]:
        yield Mistake(f"`{word}` is on etcd's command line but is not a flag{_why_among_flags(word)}")
    for name in sorted(NUMBERS & flags.keys()):
        if etcd_flags.number(flags, name) is None:
            yield Mistake(f"--{name}={flags[name]} is not an integer", name, _as_number(flags[name]))
    yield from _in_addresses(etcd, addresses)
    yield from _overlapping(flags)
    for side, name in (("", "listen-client-urls"), ("peer-", "listen-peer-urls")):
        has_pair = flags.get(f"{side}cert-file") and flags.get(f"{side}key-file")
        if "https:" in flags.get(name, "") and not has_pair and not etcd_flags.is_on(flags, f"{side}auto-tls"):
            yield Mistake(
                f"--{name} contains an https URL, which requires both --{side}cert-file and --{side}key-file to be set"
            )
    suites = urls_of(flags, "cipher-suites")
    if unknown := [suite for suite in suites if suite not in CIPHER_SUITES]:
        rest = ",".join(suite for suite in suites if suite in CIPHER_SUITES)
        yield Mistake(
            f"--cipher-suites contains {unknown[0]}, which etcd does not recognise", "cipher-suites", rest or None
        )
    if (state := flags.get("initial-cluster-state", "new")) not in ("new", "existing"):
        yield Mistake(f"--initial-cluster-state={state} is invalid: it must be new or existing")
    heartbeat = etcd_flags.number(flags, "heartbeat-interval", default=100)
    election = etcd_flags.number(flags, "election-timeout", default=1000)
    if heartbeat is not None and election is not None and election < 5 * heartbeat:
        why = f"--election-timeout={election} is less than five times --heartbeat-interval={heartbeat}"
        yield Mistake(why, "election-timeout", str(10 * heartbeat))


def advertised_here(flags: Mapping[str, str], name: str, addresses: frozenset[str]) -> str:
    """Return a local address from the advertise flag that corresponds to the listen flag `name`. Return an empty string
    if none of the advertised addresses belongs to this host.
    """
    hosts = map(host_of, urls_of(flags, _ADVERTISED_AS.get(name, "")))
    return next((host for host in hosts if host in addresses or is_loopback(host)), "")


def in_membership(etcd: Installation, addresses: frozenset[str]) -> Mistake | None:
    """Return a `Mistake` if --initial-cluster does not list this member correctly. A member that has no data yet cannot
    start without a correct entry.
    """
    flags, name = etcd.flags, etcd.name
    if not (listed := [(member, url.rstrip("/")) for member, url in initial_cluster(flags)]):
        return None
    own, names = {url for member, url in listed if member == name}, sorted({member for member, _ in listed})
    advertised = {url.rstrip("/") for url in urls_of(flags, ADVERTISED)} or {DEFAULT_PEER_URL}
    known_as = next((member for member, url in listed if member != name and url in advertised), "")
    if not own:
        here = {member for member, url in listed if host_of(url) in addresses} or {*names}
        right = known_as or (here.pop() if len(here) == 1 else "")
        return Mistake(f"--name is {name}, but --initial-cluster lists {', '.join(names)}", "name", right)
    if advertised < own:
        return Mistake(
            f"--initial-cluster uses the name {name} for {len(own)} members, but member names must be unique"
        )
    # Host names cannot be compared as text, because etcd resolves them and two different names may have the same
    # address.
    has_names = not all(map(_can_listen_at, own))
    if _numeric(own) == _numeric(advertised) or (has_names and DEFAULT_PEER_URL not in advertised):
        return None
    if known_as:
        return Mistake(f"--name is {name}, but --initial-cluster lists this address as {known_as}", "name", known_as)
    actual, wanted = ",".join(sorted(advertised)), ",".join(sorted(own))
    why = f"--initial-cluster lists {wanted} for {name}, but --{ADVERTISED} is {actual}"
    if has_names or set(map(host_of, own)) <= addresses:
        return Mistake(why, ADVERTISED, wanted)
    return Mistake(why, "initial-cluster", flags["initial-cluster"].replace(f"{name}={wanted}", f"{name}={actual}"))


def in_joining(etcd: Installation) -> Mistake | None:
    """Return a `Mistake` if a new member is configured to join an existing cluster, but neither lists another member
    nor uses discovery.
    """
    has_others = any(name != etcd.name for name, _ in initial_cluster(etcd.flags))
    if (
        etcd.flags.get("initial-cluster-state") != "existing"
        or has_others
        or etcd.flags.keys() & {"discovery", "discovery-srv"}
    ):
        return None
    return Mistake("--initial-cluster-state is existing, but --initial-cluster does not list any other member")


def _in_addresses(etcd: Installation, addresses: frozenset[str]) -> Iterator[Mistake]:
    flags, own = etcd.flags, own_address(etcd.flags, addresses)
    for name in (*LISTEN_FLAGS, *_ADVERTISED_AS.values()):
        here = advertised_here(flags, name, addresses) or ("127.0.0.1" if "metrics" in name else own)
        for url in urls_of(flags, name):
            host = host_of(url)
            if why := _why_no_url(url):
                right = flags[name].replace(url, _corrected(url, name, flags, here)) if here or "//:" not in url else ""
                yield Mistake(f"--{name} contains {url}, {why}", name, right)
            elif name in LISTEN_FLAGS and not _can_listen_at(url):
                why = f"--{name}={url} contains a host name, but etcd can listen only on IP addresses"
                yield Mistake(why, name, with_host(flags[name], host, here) if here else "")
            elif name in LISTEN_FLAGS and etcd.has_own_network and host in addresses and not is_loopback(host):
                why = f"--{name} contains the host IP address {host}, but the container does not use the host network"
                yield Mistake(why, name, with_host(flags[name], host, "0.0.0.0"))
    if (
        (actual := flags.get("listen-client-urls"))
        and not flags.get("advertise-client-urls")
        and "config-file" not in flags
        and not etcd.is_store
    ):
        right = actual if {*map(host_of, urls_of(flags, "listen-client-urls"))}.isdisjoint(EVERYWHERE) else ""
        right = right or (with_host(with_host(actual, "0.0.0.0", own), "::", own) if own else "")
        why = "--listen-client-urls is set, but --advertise-client-urls is not; etcd requires both"
        yield Mistake(why, "advertise-client-urls", re.sub(r"(:\d+)/", r"\1", right))


def _overlapping(flags: Mapping[str, str]) -> Iterator[Mistake]:
    """Yield a `Mistake` for each pair of conflicting listen addresses. 0.0.0.0 conflicts with every other address on
    the same port.
    """
    urls = [
        (name, url) for name in LISTEN_FLAGS for url in urls_of(flags, name) if url.startswith("http") and host_of(url)
    ]
    for (name, url), (other_name, other) in combinations(urls, 2):
        hosts = {host_of(url), host_of(other)}
        if port_of(url) == port_of(other) and (name != other_name if len(hosts) == 1 else hosts & {*EVERYWHERE}):
            narrow = other if host_of(url) in EVERYWHERE else url
            kept = ",".join(listed for listed in urls_of(flags, name) if listed != narrow)
            why = f"--{name} contains {url} and --{other_name} contains {other}, but etcd cannot listen on the same port twice"
            yield Mistake(why, name, kept if name == other_name else "")


def _can_listen_at(url: str) -> bool:
    return url.startswith("unix") or host_of(url) == "localhost" or is_address(host_of(url))


def _numeric(urls: set[str]) -> set[str]:
    return {with_host(url, "localhost", "127.0.0.1") for url in urls}


def _why_no_url(url: str) -> str:
    """Return a known reason why etcd would reject the format of `url`, or an empty string."""
    if url.startswith("unix"):
        return ""
    if "://" not in url:
        return "which does not begin with http:// or https://"
    _, _, rest = url.partition("://")
    if "/" in rest:
        return "but etcd does not accept anything after the port, even a trailing slash"
    if rest.startswith(":") and not rest.startswith("::"):
        return "which has no IP address, possibly because an environment variable is empty"
    if _lacks_brackets(rest):
        return "whose IPv6 address must be enclosed in brackets"
    return "" if re.search(r":\d+$", rest) else "which has no port"


def _corrected(url: str, name: str, flags: Mapping[str, str], host: str) -> str:
    """Return `url` rewritten in a format that etcd accepts, using `host` if the URL does not have one."""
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
    """Check whether `rest` is an IPv6 address and port without the required brackets."""
    return bool(re.fullmatch(r"[\da-f:]*:[\da-f:]*:\d{4,5}", rest, re.IGNORECASE))


def _why_among_flags(word: str) -> str:
    """Explain which unit file mistake caused systemd to pass `word` to etcd as a stray argument. Return an empty string
    if the cause is unknown.
    """
    if word == "\\":
        return (
            ", so systemd ignores the lines after ExecStart=: a continued line must end with a single backslash and "
            "no trailing space"
        )
    if OF_SYSTEMD.match(word):
        return ": the preceding line ends with a backslash, which joins the two lines"
    if REDIRECTION.match(word):
        return ": systemd does not run commands through a shell, so output redirection does not work"
    return ""


def _as_number(text: str) -> str:
    """Convert a size with a unit such as `8G`, which etcd does not accept, to a number of bytes. Return an empty string
    for any other text.
    """
    found = re.fullmatch(r"(\d+) *([KMGT])(?:i?B)?", text.strip(), re.IGNORECASE)
    return str(int(found[1]) << 10 * (1 + "KMGT".index(found[2].upper()))) if found is not None else ""
