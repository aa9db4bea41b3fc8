"""Finds an etcd binary on this machine, builds a clean environment for running it, and reads the end of its log after a
failure.

This module does not install or download anything. `etcd_search` extends the search to a host's processes and container
images.
"""

import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.runtime import file_status
from backstay.runtime.child_processes import environment_for

USUAL_PLACES = ("/usr/local/bin/etcd", "/usr/bin/etcd", "/opt/etcd/etcd", "/opt/bin/etcd")
ANSWER_SECONDS = 20.0
EMBEDDED_SERVER = "backstay's embedded server"
_LOG_BYTES, _LOG_LINES, _LOG_CHARACTERS = 65_536, 20, 4000
"""The limits for `log_tail`: the number of bytes that it reads from the end of a log, and the numbers of lines and
characters that it returns.
"""

HOW_TO_GET_ETCD = (
    "download a release from https://github.com/etcd-io/etcd/releases, then add the binary to PATH or specify it "
    "with --etcd FILE. You can also install the etcd-server package, but `backstay lab` does not run on machines "
    "that have this package"
)

_WRAPPER = re.compile(
    rb"\b(?:docker|podman|nerdctl|ctr|rkt)\b.*\brun\b|--data-dir|--config-file|\bETCD_|^\s*(?:\.|source)\s",
    re.DOTALL | re.MULTILINE,
)
"""Matches wrapper scripts that start a container or supply their own etcd settings. Running such a script could start
the host's real member.
"""
_SCRIPT_BYTES = 65_536

_RELEASE = re.compile(r"etcd-(\d+\.\d+\.\d+)", re.ASCII)


@dataclass(frozen=True, slots=True)
class EtcdProgram:
    """An etcd binary that can run on this machine. `version` is MAJOR.MINOR.PATCH, and `is_backstay` is True if the
    binary is actually backstay.
    """

    path: Path
    version: str
    is_backstay: bool = False

    @property
    def title(self) -> str:
        """The binary's name and version, for display."""
        return EMBEDDED_SERVER if self.is_backstay else f"etcd {self.version}"


def find_etcd(named: Path | None, search_path: str, also: Iterable[Path] = ()) -> EtcdProgram | None:
    """Find an etcd binary that runs on this machine, or return None.

    If the path `named` is given, only that binary is tried, and `EtcdProgramMissing` is raised if it cannot be run.
    Otherwise, the search order is `search_path` (formatted like $PATH), the paths in `also` and then the standard
    locations.
    """
    if named is not None:
        program = probe(named)
        if program is None:
            raise errors.EtcdProgramMissing(
                f"`{named}` is not an etcd binary that can run on this machine",
                where=str(named),
                why="it is a wrapper script that runs etcd in a container or with preset options"
                if _is_wrapper(named)
                else "",
            )
        return program
    folders = [Path(folder) / "etcd" for folder in search_path.split(os.pathsep) if folder]
    for path in dict.fromkeys([*folders, *also, *map(Path, USUAL_PLACES)]):
        program = probe(path)
        if program is not None:
            return program
    return None


def cached_etcds(cache: Path) -> tuple[Path, ...]:
    """Return the etcd binaries that `make peers` installed in `cache` as `etcd-VERSION/etcd`, newest release first."""
    found = [
        (match[1], path)
        for path in file_status.glob(cache, "etcd-*/etcd")
        if (match := _RELEASE.fullmatch(path.parent.name))
    ]
    return tuple(path for _, path in sorted(found, key=lambda candidate: version_numbers(candidate[0]), reverse=True))


def version_numbers(version: str) -> tuple[int, ...]:
    """Parse a version such as `3.7.3` into a tuple of integers for comparison."""
    return tuple(int(part) for part in re.findall(r"\d+", version)[:3])


def etcd_environment() -> dict[str, str]:
    """Return environment variables with which etcd runs on any architecture and takes its settings only from its flags."""
    machine = os.uname().machine
    go_names = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}
    return environment_for() | {"ETCD_UNSUPPORTED_ARCH": go_names.get(machine, machine)}


def log_tail(path: Path) -> str:
    """Return the last lines of an etcd log, or only the fatal errors if there are any."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - _LOG_BYTES))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError as problem:
        return f"(no log: {problem})"
    fatal = [line for line in lines if '"level":"fatal"' in line or '"level":"panic"' in line or "panic:" in line]
    return "\n".join((fatal or lines)[-_LOG_LINES:])[-_LOG_CHARACTERS:]


def probe(path: Path) -> EtcdProgram | None:
    """Run `path --version` and return the result as an `EtcdProgram`, or None if it is not an etcd binary that runs on
    this machine.
    """
    if not os.access(path, os.X_OK) or not os.path.isfile(path) or _is_wrapper(path):
        return None
    try:
        done = subprocess.run(
            [path, "--version"],
            env=etcd_environment(),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=ANSWER_SECONDS,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    found = re.search(r"etcd Version: (\d+\.\d+\.\d+)", done.stdout)
    return EtcdProgram(path, found[1], "backstay Version:" in done.stdout) if found else None


def _is_wrapper(path: Path) -> bool:
    """Check whether `path` is a wrapper script for etcd, such as kubespray's /usr/local/bin/etcd. A script that only
    passes its arguments on is not treated as a wrapper.
    """
    if not os.path.isfile(path):
        return False
    try:
        with path.open("rb") as file:
            return file.read(2) == b"#!" and _WRAPPER.search(file.read(_SCRIPT_BYTES)) is not None
    except OSError:
        return False
