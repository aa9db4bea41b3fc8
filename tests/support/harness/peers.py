"""Locates the etcd releases ("peers") and other servers ("tools") that `make peers` installs for tests.

Use the `etcd_peer` fixture to run a test against every etcd release, `newest_peer` for the latest release, or
`peer("3.5.35")` for a specific one. For other servers, call `tool`, as in `tool("sshd")`.

If a server is not installed, the test is skipped with `NOT_FOUND` and the recorded reason. `conftest` counts these
skips for the summary.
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
"""The servers that the current test may use because its suite installs them, or None if the suite installs all servers."""


@dataclass(frozen=True, slots=True)
class Peer:
    """The binaries of one etcd release. `etcdutl` was introduced in 3.5."""

    version: str
    etcd: Path
    etcdctl: Path
    etcdutl: Path | None

    @property
    def release(self) -> tuple[int, int]:
        """The major and minor version, such as (3, 5) for 3.5.35. File formats and behaviour depend on this version."""
        major, minor, _ = self.version.split(".")
        return int(major), int(minor)

    @property
    def answers_before_logging(self) -> bool:
        """Whether a single-member cluster of this release acknowledges a write before it reaches the WAL, so that
        SIGKILL can lose the last write.
        """
        return int(self.version.split(".")[2]) < {(3, 4): 21, (3, 5): 5}.get(self.release, 0)

    def __str__(self) -> str:
        return f"etcd {self.version}"


@dataclass(frozen=True, slots=True)
class Tool:
    """An installed test server other than etcd: the directory of its binaries and libraries, and its environment variables."""

    name: str
    version: str
    directory: Path
    environment: Mapping[str, str]

    @property
    def program(self) -> Path:
        """The path of the tool's main binary."""
        return self.directory / self.name


@cache
def find(version: str) -> Peer | str:
    """Return the installed etcd release `version`, or the reason why it is unavailable."""
    found = locate(version)
    if isinstance(found, str):
        return found
    release, place = found
    utility = place / "etcdutl" if "etcdutl" in release.programs else None
    return Peer(version, place / "etcd", place / "etcdctl", utility)


@cache
def find_tool(name: str) -> Tool | str:
    """Return the installed tool `name`, or the reason why it is unavailable."""
    found = locate(name)
    if isinstance(found, str):
        return found
    release, place = found
    return Tool(name, release.version, place, catalogue.running_environment(release, place))


def locate(key: str) -> tuple[PeerRelease, Path] | str:
    """Return the `versions.toml` entry for `key` and its installation directory, or the reason why it is unavailable."""
    releases = {release.key: release for release in catalogue.wanted()}
    if key not in releases:
        raise LookupError(f"`{key}` is not in tools/peers/versions.toml")
    release, directory = releases[key], catalogue.cache_directory()
    place = catalogue.place(release, directory)
    if fault := catalogue.fault(release, place):
        return catalogue.recorded_reasons(directory).get(key, f"{fault}; `make peers` installs it")
    return release, place


def require_permitted(key: str) -> None:
    """Fail the test if it uses a server (`key`) that its suite does not install. Such a test would only pass if another
    suite had run first. The newest installed etcd release is always allowed.
    """
    if permitted is not None and key not in permitted and not (key in VERSIONS and not is_older(key)):
        pytest.fail(f"the suite of this test does not install {key}: move the test, or see tools/suites.py")


@cache
def is_older(version: str) -> bool:
    """Check whether an etcd release newer than `version` is installed."""
    directory = catalogue.cache_directory()
    newer = takewhile(lambda release: release.version != version, catalogue.newest_first(catalogue.wanted()))
    return any(not catalogue.absence(release, catalogue.place(release, directory)) for release in newer)


def each_release(versions: Sequence[str] = VERSIONS) -> list[Any]:
    """Return the etcd releases as test parameters. The cases for older releases usually run only in `make soak`, except
    in `tests/formats`.
    """
    return [pytest.param(each, marks=[pytest.mark.older_etcd] if is_older(each) else []) for each in versions]


def peer(version: str) -> Peer:
    """Return the etcd release `version`, or skip the test if it is not installed."""
    require_permitted(version)
    found = find(version)
    if isinstance(found, str):
        pytest.skip(f"{NOT_FOUND}etcd {version}: {found}")
    return found


def tool(name: str) -> Tool:
    """Return the tool `name`, or skip the test if it is not installed."""
    require_permitted(name)
    found = find_tool(name)
    if isinstance(found, str):
        pytest.skip(f"{NOT_FOUND}{name}: {found}")
    return found


def newest() -> Peer:
    """Return the newest installed etcd release, or skip the test if there is none."""
    for release in catalogue.newest_first(catalogue.wanted()):
        found = find(release.version)
        if isinstance(found, Peer):
            return found
    pytest.skip(f"{NOT_FOUND}any etcd: `make peers` installs them")


def newest_kubernetes() -> Tool:
    """Return the newest installed Kubernetes release (API server, controllers and kubectl), or fail the test if there is none."""
    names = [each.name for each in catalogue.wanted() if each.name.partition("-")[0] == "kubernetes"]
    found = [tool for name in names if isinstance(tool := find_tool(name), Tool)]
    if not found:
        pytest.fail("no kube-apiserver: `make peers-kubernetes` installs some")
    return max(found, key=lambda each: [int(part) for part in each.version.split(".")])


def missing() -> dict[str, str]:
    """Return a mapping from each missing etcd release or tool to the reason it is missing. Only servers that
    `make peers` installs are considered, and none of them is started.
    """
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
