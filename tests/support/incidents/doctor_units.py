"""Helpers for testing `doctor` on a host whose etcd has a systemd unit and a log."""

from pathlib import Path

from backstay import errors
from backstay.doctor import checks
from backstay.doctor.diagnosis import Diagnosis, diagnose, run_checks
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.repairs.steps import Machine, Restart
from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.host.discovery import discover
from backstay.runtime.clock import SystemClock
from tests.unit.doctor.healthy import facts

UNIT = "etc/systemd/system/etcd.service"
EMPTY = StoredFacts(Path("db"), None, problem=errors.SourceNotFound("there is none"))


def host(root: Path, **files: str) -> Facts:
    """Write `files` under `root` and return the facts for that host, with etcd stopped and no data."""
    for name, text in files.items():
        place = root / {"unit": UNIT, "container": "var/lib/docker/containers/1/config.v2.json"}[name]
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)
    found = discover(root)
    return facts(
        root=root, discovery=found, installation=found.chosen, processes=(), listeners=(), live=None, stored=EMPTY, certificates=(),
        api_server=None, backups=(),
    )  # fmt: skip


def said(of: Facts) -> Diagnosis:
    return diagnose(run_checks(checks.ALL, of), of)


def repaired(of: Facts) -> Diagnosis:
    """Apply the repair for these facts without restarting etcd, and assert that undoing it restores the original files exactly."""
    diagnosis = said(of)
    assert diagnosis.repair is not None, diagnosis
    machine = Machine(LocalHost(of.root), LocalDisk(), SystemClock(), None, lambda _: None)
    steps, before = [step for step in diagnosis.repair.steps if not isinstance(step, Restart)], files_of(of.root)
    for step in steps:
        step.apply(machine)
    assert files_of(of.root) != before
    for step in reversed(steps):
        step.undo(machine)
    assert files_of(of.root) == before
    for step in steps:
        step.apply(machine)
    return diagnosis


def files_of(directory: Path) -> dict[Path, tuple[int, int, int, bytes]]:
    """Return the mode, owner, group and content of every path under `directory`."""
    found = ((path, path.lstat()) for path in directory.rglob("*"))
    return {
        path: (at.st_mode, at.st_uid, at.st_gid, path.read_bytes() if path.is_file() else b"") for path, at in found
    }


def drop_ins(root: Path) -> str:
    """Return the concatenated contents of all drop-ins for the etcd unit."""
    return "".join(path.read_text() for path in sorted((root / f"{UNIT}.d").iterdir()))
