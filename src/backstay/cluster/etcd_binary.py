"""Finds a real etcd on this machine, builds a clean environment for it, and reads the end of its log after a failure.

It installs and downloads nothing. `etcd_search` also looks at the processes and images of a host.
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
"""`log_tail` reads this many bytes from the end of a log, and returns at most this many lines and characters."""

HOW_TO_GET_ETCD = (
    "download a release from https://github.com/etcd-io/etcd/releases, then add the binary to PATH or specify it "
    "with --etcd FILE. You can also install the etcd-server package, but `backstay lab` does not run on machines "
    "that have this package"
)

_WRAPPER = re.compile(
    rb"\b(?:docker|podman|nerdctl|ctr|rkt)\b.*\brun\b|--data-dir|--config-file|\bETCD_|^\s*(?:\.|source)\s",
    re.DOTALL | re.MULTILINE,
)
"""A script with one of these starts a container, or has settings of its own. So it would start the host's real member."""
_SCRIPT_BYTES = 65_536

_RELEASE = re.compile(r"etcd-(\d+\.\d+\.\d+)", re.ASCII)


@dataclass(frozen=True, slots=True)
class EtcdProgram:
    """An etcd that can run on this machine. `version` is MAJOR.MINOR.PATCH. `is_backstay`: the file `etcd` is really backstay."""

    path: Path
    version: str
    is_backstay: bool = False

    @property
    def title(self) -> str:
        """The name and version for people."""
        return EMBEDDED_SERVER if self.is_backstay else f"etcd {self.version}"


def find_etcd(named: Path | None, search_path: str, also: Iterable[Path] = ()) -> EtcdProgram | None:
    """The etcd at `named`, else the first etcd that works in `search_path` (written like $PATH), `also` or the usual places.

    Raises `EtcdProgramMissing` only if `named` is given and does not run.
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
    """The programs that `make peers` has installed in `cache` (`etcd-VERSION/etcd`), the newest release first."""
    found = [
        (match[1], path)
        for path in file_status.glob(cache, "etcd-*/etcd")
        if (match := _RELEASE.fullmatch(path.parent.name))
    ]
    return tuple(path for _, path in sorted(found, key=lambda candidate: version_numbers(candidate[0]), reverse=True))


def version_numbers(version: str) -> tuple[int, ...]:
    """A version such as `3.7.3` as numbers, for comparisons."""
    return tuple(int(part) for part in re.findall(r"\d+", version)[:3])


def etcd_environment() -> dict[str, str]:
    """An environment in which etcd takes its settings only from its flags, on any machine."""
    machine = os.uname().machine
    go_names = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}
    return environment_for() | {"ETCD_UNSUPPORTED_ARCH": go_names.get(machine, machine)}


def log_tail(path: Path) -> str:
    """The end of an etcd's log, or only its fatal lines if there are any."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - _LOG_BYTES))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError as problem:
        return f"(no log: {problem})"
    fatal = [line for line in lines if '"level":"fatal"' in line or '"level":"panic"' in line or "panic:" in line]
    return "\n".join((fatal or lines)[-_LOG_LINES:])[-_LOG_CHARACTERS:]


def probe(path: Path) -> EtcdProgram | None:
    """The etcd at `path`, which is asked for its version; None if it is not an etcd that runs on this machine."""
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
    """Whether `path` is a script such as kubespray's /usr/local/bin/etcd. A script that only passes its arguments on is not."""
    if not os.path.isfile(path):
        return False
    try:
        with path.open("rb") as file:
            return file.read(2) == b"#!" and _WRAPPER.search(file.read(_SCRIPT_BYTES)) is not None
    except OSError:
        return False
