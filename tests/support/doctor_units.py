"""The facts of a host whose etcd has a unit and a log."""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.doctor import checks
from backstay.doctor.check import run_checks
from backstay.doctor.diagnosis import Diagnosis, diagnose
from backstay.doctor.facts import Facts, StoredFacts
from backstay.host.discovery import discover
from tests.unit.doctor.healthy import facts

UNIT = "etc/systemd/system/etcd.service"
EMPTY = StoredFacts(Path("db"), None, problem=errors.SOURCE_NOT_FOUND.error("there is none"))


def host(root: Path, **files: str) -> Facts:
    """A host with these files, whose etcd does not run and has no data."""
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
