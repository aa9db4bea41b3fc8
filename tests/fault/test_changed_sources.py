"""A source that changes while it is read: nobody gets a mixture of old and new bytes, and no process is ended by a signal."""

import contextlib
import io
import random
import shutil
from collections import Counter
from pathlib import Path

import pytest

from backstay import open_source
from backstay.cli.app import run
from backstay.errors import BackstayError
from backstay.snapshot.opened import MappedFile, open_file
from backstay.testing import Etcd
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.faults.changed_files import (
    DAMAGING,
    HARMLESS,
    KEYS,
    Change,
    ConcurrentChange,
    cut_short,
    give_another_name,
    leave_alone,
    letters_in,
    link,
    overwrite,
    overwrite_at_once,
    replace,
    restrict,
    snapshot_of,
)
from tests.support.harness.sampling import Sample

LONGEST_SECONDS = 0.15
"""About as long as a restore takes, so that changes come before, during and after it."""


def restored_during_a_change(seed: int, place: Path) -> tuple[str, str]:
    """Restore a snapshot to which somebody does something meanwhile: what that was, and how the command ended."""
    chance, source, target = random.Random(seed), place / "backup.db", place / "etcd"
    change = chance.choice((*DAMAGING, *HARMLESS))
    source.write_bytes(snapshot_of(b"o"))
    said = io.StringIO()
    with (
        contextlib.redirect_stdout(said),
        contextlib.redirect_stderr(said),
        ConcurrentChange(source, snapshot_of(b"n"), change, chance.uniform(0, LONGEST_SECONDS)),
    ):
        status = run(["snapshot", "restore", str(source), "--data-dir", str(target)], {})
    if status == 0:
        assert len(letters_in(target / "member" / "snap" / "db")) == 1, f"seed {seed}: {change.__name__} made a mixture"
        return change.__name__, "restored"
    assert change in DAMAGING, f"seed {seed}: {change.__name__} made it fail: {said.getvalue()}"
    assert not target.exists()
    return change.__name__, said.getvalue().rpartition("code: ")[2].split()[0]


def test_a_restore_never_mixes_two_versions_of_its_source(sample: Sample, tmp_path: Path) -> None:
    ends = Counter[tuple[str, str]]()
    for seed in sample(range(1000), 50):
        place = tmp_path / f"{seed}"
        place.mkdir()
        ends[restored_during_a_change(seed, place)] += 1
        shutil.rmtree(place)
    assert {change for change, end in ends if end == "restored"} >= {each.__name__ for each in HARMLESS}


def test_a_served_backup_that_is_overwritten_ends_its_server_and_no_answer_shows_a_new_value(tmp_path: Path) -> None:
    source = tmp_path / "backup.db"
    source.write_bytes(snapshot_of(b"o"))
    with Etcd(flags={"from": str(source)}) as etcd:
        with etcd.client() as client, pytest.raises(BackstayError):
            for number in range(KEYS):
                if number == KEYS // 2:
                    overwrite(source, snapshot_of(b"n"))
                found = client.kv.get(b"/registry/configmaps/%06d" % number)
                assert found is not None
                assert set(found.value) == set(b"o")
        etcd.wait()
        assert "modified while it was being read" in etcd.log


READERS = (
    "snapshot status FILE",
    "snapshot verify FILE",
    "snapshot restore FILE --data-dir NEW",
    "snapshot salvage FILE --to NEW",
    "hashkv FILE",
    "keys FILE",
    "get FILE /registry/configmaps/000007",
    "kube get FILE configmaps",
    "kube export FILE configmaps --output NEW",
    "drill FILE",
    "doctor --snapshot FILE",
    "backup REPO --from FILE",
    "import FILE REPO",
)


@pytest.mark.parametrize("change", [overwrite_at_once, cut_short])
@pytest.mark.parametrize("command", READERS)
def test_a_command_fails_and_leaves_no_output_if_its_source_changes(
    command: str, change: Change, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cli, source, target = RepositoryCli(tmp_path, capsys), tmp_path / "backup.db", tmp_path / "new"
    if "REPO" in command:
        cli.found()
    source.write_bytes(snapshot_of(b"o", keys=50))
    opened = MappedFile.__init__

    def open_and_change(file: MappedFile, path: Path, *, refuse_in_use: bool) -> None:
        opened(file, path, refuse_in_use=refuse_in_use)
        if path == source:
            change(source, snapshot_of(b"n", keys=50))

    monkeypatch.setattr(MappedFile, "__init__", open_and_change)
    names = {"FILE": source, "NEW": target, "REPO": cli.place}
    assert cli.run(*(names.get(word, word) for word in command.split())) != 0
    assert "was modified while it was being read" in cli.err
    assert not target.exists()
    if "REPO" in command:
        assert cli.json("list", cli.place) == []


def test_closing_a_file_that_changed_while_it_was_read_raises_an_error(tmp_path: Path) -> None:
    source = tmp_path / "backup.db"
    source.write_bytes(snapshot_of(b"o", keys=50))
    with pytest.raises(BackstayError, match="modified while it was being read"), open_source(source) as backup:
        overwrite(source, snapshot_of(b"n", keys=50))
        assert backup.revision


@pytest.mark.parametrize("change", [replace, leave_alone, give_another_name, link, restrict])
def test_a_file_whose_name_or_mode_changes_is_the_same_file(change: Change, tmp_path: Path) -> None:
    source = tmp_path / "backup.db"
    source.write_bytes(snapshot_of(b"o", keys=50))
    with open_file(source) as store:
        change(source, snapshot_of(b"n", keys=50))
        assert {each for record in store.records() for each in record.item.value} == set(b"o")
