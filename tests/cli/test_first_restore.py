"""The first restore of somebody who is new: wrong keys, places that exist, and what to type afterwards."""

import hashlib
import json
import os
import re
import shutil
from pathlib import Path

import pytest

from backstay.cli.app import run
from tests.docs.shop_scenes import shop
from tests.support.commands.repository_cli import forget_daily_keys

pytestmark = pytest.mark.slow


@pytest.mark.extended
def test_a_first_restore_names_each_mistake_and_the_command_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    home = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "BACKSTAY_STATE_DIR": str(tmp_path / "state")}

    def said(*words: object, status: int, **environment: str) -> str:
        found = run([str(each) for each in words], {**home, **environment})
        captured = capsys.readouterr()
        assert found == status, captured.out + captured.err
        return captured.out + captured.err

    files = tmp_path / "files"
    files.mkdir()
    shop().file(files / "backup.db")
    assert "backstay import" in said("list", files, status=0)
    assert "backstay list " in said("show", files, status=10)

    said("init", "near", "--recovery-kit", "kit.txt", status=0, BACKSTAY_PASSPHRASE="right")
    said("backup", "near", "--from", files / "backup.db", "--cluster", "shop", status=0)
    forget_daily_keys(tmp_path / "state")
    wanted = ("restore", "near", "--to", "new/")
    assert "the passphrase is incorrect" in said(*wanted, status=7, BACKSTAY_PASSPHRASE="wrong")
    assert "none of the given keys" in said("list", "near", status=0, BACKSTAY_PASSPHRASE="wrong")
    assert "--preserve-env" in said(*wanted, status=7, SUDO_USER="nobody")
    secret = next(line for line in Path("kit.txt").read_text().splitlines() if line.startswith("AGE-SECRET-KEY-"))
    answer = said(*wanted, "--identity", secret, status=7)
    assert "the key itself" in answer
    assert secret not in answer

    key = ("--identity", "kit.txt")
    (tmp_path / "old" / "member").mkdir(parents=True)
    assert "do not move the existing data" in said("restore", "near", "--to", "old/", *key, status=9)
    assert "sudo backstay recover --from restored.db" in said(
        "restore", "near", "--to", "restored.db", *key, "-v", status=0
    )
    parent = tmp_path / "of-etcd"
    parent.mkdir()
    owner = 65534 if os.geteuid() == 0 else os.geteuid()
    os.chown(parent, owner, -1)
    assert "sudo backstay recover --from of-etcd/new" in said("restore", "near", "--to", "of-etcd/new/", *key, status=0)
    assert (parent / "new/member/snap/db").stat().st_uid == owner


def test_a_file_a_folder_and_a_repository_give_the_same_sentences_and_errors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """`restore FILE` ran another command, so it advised --replace, which it rejects, and said "Snapshot saved"."""
    monkeypatch.chdir(tmp_path)
    home = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "BACKSTAY_STATE_DIR": str(tmp_path / "state")}

    def said(*words: str) -> tuple[int, str, str]:
        status = run(list(words), home)
        out, err = capsys.readouterr()
        return status, out, "".join(err.partition("Error:")[1:])

    Path("folder").mkdir()
    Path("full/member").mkdir(parents=True)
    Path("taken.db").touch()
    database = shop().file(tmp_path / "folder/backup.db").read_bytes()
    Path("folder/backup.db").write_bytes(database + hashlib.sha256(database).digest())
    said("init", "near", "--new-identity", "key", "--recovery-kit", "kit.txt")
    said("backup", "near", "--from", "folder/backup.db")

    for target in ("new.db", "new/", "taken.db", "full/", "full", "absent/new.db"):
        answers = set()
        for source in ("folder/backup.db", "folder", "near"):
            status, out, error = said("restore", source, "--to", target, "-i", "key")
            answers.add((status, re.sub("^Restored the .*? to ", "Restored to ", out), error))
            Path("new.db").unlink(missing_ok=True)
            shutil.rmtree("new", ignore_errors=True)
        assert len(answers) == 1, answers
        _, out, error = answers.pop()
        assert out.startswith(f"Restored to {target}: ") if target.startswith("new") else error, out

    as_file = json.loads(said("restore", "folder", "--to", "a.db", "-o", "json")[1])
    assert as_file.keys() >= {"file", "source", "size", "revision", "compact_revision", "sha256", "notes"}
    assert json.loads(said("restore", "folder", "--to", "a/", "-o", "json")[1]).keys() == {
        "plan",
        "result",
        "roll_forward",
    }


@pytest.mark.parametrize("target", ["new.db", "new/"])
@pytest.mark.parametrize("fault", ["changed", "cut short", "without a hash", "in a data directory"])
def test_the_advice_about_a_damaged_file_names_no_option_that_restore_lacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], fault: str, target: str
) -> None:
    monkeypatch.chdir(tmp_path)
    home = {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "BACKSTAY_STATE_DIR": str(tmp_path / "state")}
    database = shop().file(tmp_path / "sound.db").read_bytes()
    file = Path("etcd/member/snap/db" if fault == "in a data directory" else "backup.db")
    Path("etcd/member/snap").mkdir(parents=True)
    Path("etcd/member/wal").mkdir()
    file.write_bytes({"changed": database + bytes(32), "cut short": database[:8192]}.get(fault, database))

    assert run(["restore", str(file), "--to", target], home) == 4
    error = " ".join(capsys.readouterr().err.split())
    commands = re.findall(r"`backstay (snapshot restore \S+ --skip-hash-check[^`]*)`", error)
    assert error.count("--skip-hash-check") == len(commands) == (fault != "cut short"), error
    for command in commands:
        assert run(command.split(), home) == 0
        assert Path("NEW/member/snap/db").exists()
