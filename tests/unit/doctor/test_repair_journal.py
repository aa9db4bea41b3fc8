"""A journal that an older release has written must still be undone by this one."""

import json
import shutil
from pathlib import Path

import pytest

from backstay import errors
from backstay.doctor.repairs import journal, steps
from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.runtime.clock import SystemClock

GOLDEN = Path(__file__).parents[2] / "data" / "repair_journal.jsonl"


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    folder = LocalHost(tmp_path).path(journal.DIRECTORY) / "0001-20261124T183000Z"
    folder.mkdir(parents=True)
    return Path(shutil.copy(GOLDEN, folder / "journal.jsonl"))


def test_every_step_is_read_and_written_as_released(stored: Path, tmp_path: Path) -> None:
    found = journal.newest(LocalHost(tmp_path), LocalDisk(), SystemClock())
    assert found is not None
    assert (found.is_open, found.known_keys and found.known_keys.keys) == (True, 95)
    assert {type(step) for step in found.repair.steps} == set(steps._KINDS.values()) - {
        steps.Restart,
        steps.RenewKubeletCertificate,
        steps.RestoreFile,
        steps.EncryptAgain,
    }
    assert steps.step_from_json({"step": "RenewKubeletCertificate"}) == steps.RenewKubeletCertificate()
    written = json.loads(json.dumps(list(map(steps.step_to_json, found.repair.steps))))
    assert written == json.loads(stored.read_text().splitlines()[0])["plan"]["steps"]


def test_the_steps_that_use_a_backup_are_read_and_written_as_released() -> None:
    stored = json.loads(GOLDEN.with_name("repair_steps_from_backup.json").read_text())
    assert [json.loads(json.dumps(steps.step_to_json(steps.step_from_json(step)))) for step in stored] == stored


@pytest.mark.parametrize("change", [('"format":1', '"format":2'), ('"Promote"', '"Demote"')])
def test_the_journal_of_a_newer_release_is_refused(change: tuple[str, str], stored: Path, tmp_path: Path) -> None:
    stored.write_text(stored.read_text().replace(*change))
    with pytest.raises(errors.FormatInvalid):
        journal.newest(LocalHost(tmp_path), LocalDisk(), SystemClock())
