"""Which command restores a host that has lost its whole control plane."""

from pathlib import Path

import pytest

from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose_with
from backstay.doctor.facts import Facts, MissingFile, OtherStore
from backstay.doctor.saved_backup import SavedBackup
from backstay.errors.unknown import Maybe, Unknown
from backstay.formats.membership import Member
from backstay.host.discovery import EtcdHost
from backstay.text.values import MemberId
from tests.unit.doctor.healthy import NOW

READABLE = SavedBackup(repository="near", id="abc-1", time=NOW, files=())
LOCKED = SavedBackup(repository="near", id="abc-1", time=NOW)


def emptied_host(backup: Maybe[SavedBackup] | None, *, members: int = 1, has_data: bool = True) -> Facts:
    return Facts(
        now=NOW,
        discovery=EtcdHost(found=(), chosen=None, reasons=(), looked_at=()),
        missing_files=(MissingFile("/etc/kubernetes/manifests/etcd.yaml", True, ("etcd",)),),
        backup_with_files=backup,
        other_stores=(OtherStore(Path("/var/lib/etcd"), 900),) if has_data else (),
        remembered_members=tuple(Member(MemberId(number), (), f"cp{number}") for number in range(members)),
    )


@pytest.mark.parametrize(
    ("backup", "members", "has_data", "command"),
    [
        (READABLE, 1, True, "recover"),
        (LOCKED, 1, True, "recover --identity operator.key"),
        (READABLE, 3, False, "recover"),
        (READABLE, 3, True, "doctor --fix --cause nothing-starts-etcd"),
        (LOCKED, 3, True, "doctor --fix --cause nothing-starts-etcd --identity operator.key"),
    ],
)
def test_the_backup_and_one_command_are_named(backup: SavedBackup, members: int, has_data: bool, command: str) -> None:
    diagnosis = diagnose_with(checks.ALL, emptied_host(backup, members=members, has_data=has_data))
    assert "near@abc-1" in diagnosis.summary
    assert diagnosis.next_command.with_note("") == f"sudo backstay {command}"


def test_an_unreachable_repository_does_not_lead_to_a_reinstallation() -> None:
    diagnosis = diagnose_with(checks.ALL, emptied_host(Unknown("which backup has the files", "it is unreachable")))
    assert "it is unreachable" in diagnosis.summary
    assert "install" not in diagnosis.decision


def test_without_a_backup_the_installer_is_advised() -> None:
    assert "original installer" in diagnose_with(checks.ALL, emptied_host(None)).decision
