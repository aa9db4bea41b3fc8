"""The real etcds and other servers (tools) that tests run against: what `make peers` installed, and what is missing.

Tests take the fixture `etcd_peer` (`each_release`) or `newest_peer` (one), or call `peer("3.5.35")`; for another server
they call `tool("sshd")`. What is not there skips the test with `NOT_FOUND` and the recorded reason; `conftest` counts
those for the summary.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from tools.peers import catalogue
from tools.peers.catalogue import PeerRelease

NOT_FOUND = "peer not found: "
VERSIONS = tuple(release.version for release in catalogue.wanted() if release.is_etcd)

permitted: tuple[str, ...] | None = None
"""The peers that the suite of the running test installs; None if it installs all."""


@dataclass(frozen=True, slots=True)
class Peer:
    """The programs of one release of etcd. `etcdutl` came with 3.5."""

    version: str
    etcd: Path
    etcdctl: Path
    etcdutl: Path | None

    @property
    def release(self) -> tuple[int, int]:
        """(3, 5) of 3.5.35: what decides about formats and rules."""
        major, minor, _ = self.version.split(".")
        return int(major), int(minor)

    @property
    def answers_before_logging(self) -> bool:
        """Whether a single member acknowledges a write before its log has it, so that a kill may lose the last one."""
        return int(self.version.split(".")[2]) < {(3, 4): 21, (3, 5): 5}.get(self.release, 0)

    def __str__(self) -> str:
        return f"etcd {self.version}"


@dataclass(frozen=True, slots=True)
class Tool:
    """Another server: the directory of its programs and libraries, and the environment that they run in."""

    name: str
    version: str
    directory: Path
    environment: Mapping[str, str]

    @property
    def program(self) -> Path:
        """The program that bears the tool's name."""
        return self.directory / self.name


@cache
def find(version: str) -> Peer | str:
    """The peer of a version, or the reason why it is not here."""
    found = locate(version)
    if isinstance(found, str):
        return found
    release, place = found
    utility = place / "etcdutl" if "etcdutl" in release.programs else None
    return Peer(version, place / "etcd", place / "etcdctl", utility)


@cache
def find_tool(name: str) -> Tool | str:
    """The tool of a name, or the reason why it is not here."""
    found = locate(name)
    if isinstance(found, str):
        return found
    release, place = found
    return Tool(name, release.version, place, catalogue.running_environment(release, place))


def locate(key: str) -> tuple[PeerRelease, Path] | str:
    """An entry of the versions file and its directory, or the reason why it is not here."""
    releases = {release.key: release for release in catalogue.wanted()}
    if key not in releases:
        raise LookupError(f"`{key}` is not in tools/peers/versions.toml")
    release, directory = releases[key], catalogue.cache_directory()
    place = catalogue.place(release, directory)
    if fault := catalogue.fault(release, place):
        return catalogue.recorded_reasons(directory).get(key, f"{fault}; `make peers` installs it")
    return release, place


def require_permitted(key: str) -> None:
    """Fail if the suite does not install this peer. Otherwise the test would pass only where another suite has run before."""
    if permitted is not None and key not in permitted and not (key in VERSIONS and not is_older(key)):
        pytest.fail(f"the suite of this test does not install {key}: move the test, or see tools/suites.py")


@cache
def is_older(version: str) -> bool:
    """Whether a newer release of etcd is here."""
    directory = catalogue.cache_directory()
    newer = takewhile(lambda release: release.version != version, catalogue.newest_first(catalogue.wanted()))
    return any(not catalogue.absence(release, catalogue.place(release, directory)) for release in newer)


def each_release(versions: Sequence[str] = VERSIONS) -> list[Any]:
    """Releases of etcd as parameters of a test. The older ones wait for `make soak`, except in `tests/formats`."""
    return [pytest.param(each, marks=[pytest.mark.older_etcd] if is_older(each) else []) for each in versions]


def peer(version: str) -> Peer:
    """The peer of a version; skips the running test when it is not here."""
    require_permitted(version)
    found = find(version)
    if isinstance(found, str):
        pytest.skip(f"{NOT_FOUND}etcd {version}: {found}")
    return found


def tool(name: str) -> Tool:
    """The tool of a name; skips the running test when it is not here."""
    require_permitted(name)
    found = find_tool(name)
    if isinstance(found, str):
        pytest.skip(f"{NOT_FOUND}{name}: {found}")
    return found


def newest() -> Peer:
    """The newest release that is here; skips the running test when there is none."""
    for release in catalogue.newest_first(catalogue.wanted()):
        found = find(release.version)
        if isinstance(found, Peer):
            return found
    pytest.skip(f"{NOT_FOUND}any etcd: `make peers` installs them")


def newest_kubernetes() -> Tool:
    """The newest API server that is here, with its controllers and kubectl; fails when there is none."""
    names = [each.name for each in catalogue.wanted() if each.name.partition("-")[0] == "kubernetes"]
    found = [tool for name in names if isinstance(tool := find_tool(name), Tool)]
    if not found:
        pytest.fail("no kube-apiserver: `make peers-kubernetes` installs some")
    return max(found, key=lambda each: [int(part) for part in each.version.split(".")])


def missing() -> dict[str, str]:
    """Name -> reason of every release and tool that `make peers` installs and that is not here. Starts none of them."""
    directory = catalogue.cache_directory()
    reasons = catalogue.recorded_reasons(directory)
    found = {}
    for release in catalogue.wanted():
        absence = catalogue.absence(release, catalogue.place(release, directory))
        if absence and not release.is_on_demand:
            found[release.label if release.is_etcd else release.name] = reasons.get(
                release.key, f"{absence}; `make peers` installs it"
            )
    return found
