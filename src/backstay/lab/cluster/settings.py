"""The settings of a running lab, which its processes, shell and grader read from `behind/lab.json`.

The file is written each time the lab starts, before any of its processes run. `tools/launcher.py` and `fence.py` read
the file using only the standard library.
"""

import json
import os
import random
import secrets
import shutil
import socket
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

import backstay
from backstay.cluster.etcd_binary import EtcdProgram, version_numbers
from backstay.lab.isolation import fence
from backstay.lab.state.directories import LabDirectory, write_whole
from backstay.runtime.child_processes import python_environment

ETCD, BACKSTAY = "etcd", "backstay"
"""The etcd implementations that a lab can run: a real etcd or backstay's embedded server."""

PORTS = range(20_000, 32_000)
"""The port range for labs. It is below the kernel's ephemeral port range, so conflicts are rare."""

_ATTEMPTS = 1000


@dataclass(frozen=True, slots=True)
class LabSettings:
    """The settings generated each time a lab starts. `programs` maps command names to command lines. `hosts` lists the
    simulated hosts; in a single-host lab, the host name is an empty string.
    """

    mark: str
    ports: Mapping[str, int]
    engine: str
    version: str
    endpoint: str
    programs: Mapping[str, list[str]]
    interpreter: str = sys.executable
    python: Mapping[str, str] = field(default_factory=dict)
    """The environment variables that a Python interpreter needs to import backstay."""
    hosts: tuple[str, ...] = ("",)
    look_seconds: float = 3.0
    disk_mebibytes: int = 0
    beside: str = ""
    """The Python module to run as an additional process alongside the lab's pods, or an empty string for none."""
    watched_key: str = ""
    until: float = 0.0
    """The Unix time at which the lab pauses automatically."""


def make_settings(
    lab_dir: LabDirectory,
    engine: EtcdProgram | None,
    *,
    port_names: Iterable[str],
    scheme: str,
    hosts: tuple[str, ...] = ("",),
    look_seconds: float = 3.0,
    disk_mebibytes: int = 0,
    beside: str = "",
    watched_key: str = "",
    until: float = 0.0,
) -> LabSettings:
    """Allocate free ports, then save and return the settings for the lab's next start."""
    ports = dict(zip(port_names, free_ports(len(tuple(port_names))), strict=True))
    settings = LabSettings(
        mark=secrets.token_hex(12),
        ports=ports,
        engine=BACKSTAY if engine is None else ETCD,
        version="" if engine is None else engine.version,
        endpoint=f"{scheme}://127.0.0.1:{ports['client']}",
        programs=_programs(engine),
        python=python_path(),
        hosts=hosts,
        look_seconds=look_seconds,
        disk_mebibytes=disk_mebibytes,
        beside=beside,
        watched_key=watched_key,
        until=until,
    )
    write_settings(lab_dir, settings)
    return settings


def write_settings(lab_dir: LabDirectory, settings: LabSettings) -> None:
    """Write the settings to `behind/lab.json`."""
    write_whole(lab_dir.behind / fence.FILE, json.dumps(asdict(settings), indent=1))


def read_settings(lab_dir: LabDirectory) -> LabSettings | None:
    """Return the settings from the lab's most recent start, or None if they are missing or unreadable."""
    try:
        stored = json.loads((lab_dir.behind / fence.FILE).read_bytes())
        return LabSettings(**{**stored, "hosts": tuple(stored["hosts"])})
    except OSError, ValueError, TypeError, KeyError:
        return None


def python_path() -> dict[str, str]:
    """Return the environment variables that a Python interpreter needs to import backstay and its dependencies, even if
    it is started under a different name.
    """
    home = str(Path(backstay.__file__).resolve().parent.parent)
    given = python_environment()
    path = [home, *(entry for entry in sys.path if entry.endswith(("site-packages", "dist-packages")))]
    return {
        "PYTHONPATH": os.pathsep.join(dict.fromkeys(path)),
        **{name: given[name] for name in ("PYTHONPYCACHEPREFIX", "PYTHONDONTWRITEBYTECODE") if name in given},
    }


def free_ports(count: int, among: Sequence[int] | None = None) -> tuple[int, ...]:
    """Return up to `count` unused loopback ports. If `among` is given, only those ports are tried."""
    found: set[int] = set()
    for port in among or random.sample(PORTS, _ATTEMPTS):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.add(port)
        if len(found) == count:
            break
    return tuple(found)


def _programs(engine: EtcdProgram | None) -> dict[str, list[str]]:
    own = [sys.executable, "-P", "-m"]
    programs = {
        "etcd": [*own, "backstay", "serve"],
        "etcdctl": [*own, "backstay", "ctl"],
        "etcdutl": [*own, "backstay.lab.tools.etcdutl"],
        "backstay": [*own, "backstay"],
    }
    if engine is None:
        return programs
    programs["etcd"] = [str(engine.path)]
    for name, since in (("etcdctl", (3, 0)), ("etcdutl", (3, 5))):
        beside = engine.path.with_name(name)
        found = str(beside) if os.access(beside, os.X_OK) else shutil.which(name)
        if found is not None and version_numbers(engine.version) >= since:
            programs[name] = [found]
    return programs
