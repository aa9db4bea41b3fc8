"""Slips of people who set up backups for the first time are answered with their cause, before anything is contacted."""

import re
from pathlib import Path

import pytest

from backstay import errors
from backstay.cli.app import run
from backstay.config.parser import read
from backstay.crypto.key_slots import identity_of
from backstay.resolve.identities import with_recipient_files

SLIPS = (
    ("run --config absent.toml --cluster eu --cluster us", "only the last value is used"),
    ("run --config absent.toml --cluster=eu --once --cluster us", "only the last value is used"),
    ("config init --schedule nightly", 'use "0 2 * * *" to run every night'),
    ("retention plan near --keep 4", "use 1d:4d to keep 4 daily backups"),
    ("retention plan near --keep 6mo:1w,1y:1mo", "use 1w:6mo"),
)


def test_a_mistake_in_a_first_setup_is_answered_with_its_cause(capsys: pytest.CaptureFixture[str]) -> None:
    for words, said in SLIPS:
        assert run(words.split(), {}) == 2, words
        assert said in capsys.readouterr().err, words


def test_a_program_for_alerts_is_named_if_pods_may_lack_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "backstay.toml"
    text = """
        [repositories.near]
        location = "/srv/backups"
        [clusters.eu]
        endpoints = ["https://10.0.0.11:2379"]
        tier = "production"
        repositories = ["near"]
    """
    for alert, is_named in (("/usr/local/bin/page --urgent", True), ("ops@example.org", False)):
        file.write_text(f'alert = "{alert}"\n{text}')
        assert run(["deploy", "cronjob", "--config", str(file)], {}) == 0
        assert ("the executable `/usr/local/bin/page`" in capsys.readouterr().err) is is_named


@pytest.mark.parametrize("line", ['every = "0 5,17 * * *"', 'every = "20 2 * * 0"', 'schedule = "6h"'])
def test_the_period_that_is_suggested_for_a_schedule_is_accepted(
    line: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file, tier = tmp_path / "backstay.toml", '[tiers.own]\nlike = "production"\n'
    file.write_text(tier + line)
    assert run(["config", "check", str(file)], {}) == 2
    printed = capsys.readouterr()
    (period,) = re.findall(r'"(\d+[hd])"', printed.out + printed.err)
    tiers = read(f'{tier}every = "{period}"'.encode()).require(str(file)).tiers
    assert str(tiers["own"].rpo) == period


def test_a_secret_key_among_the_arguments_is_not_repeated(capsys: pytest.CaptureFixture[str]) -> None:
    """With `--identity $(cat operator.key)` the shell makes extra arguments of the key, and click repeats them in its error."""
    key = identity_of(bytes(32)).secret
    assert run(["restore", "near", "--identity", "#", "opens", "the", "repository", key], {}) == 2
    said = capsys.readouterr().err
    assert key not in said and "path of the key file" in said


def test_an_exported_key_of_gpg_is_answered_with_its_import(tmp_path: Path) -> None:
    (file := tmp_path / "pubring.asc").write_text("-----BEGIN PGP PUBLIC KEY BLOCK-----\n")
    with pytest.raises(errors.BackstayError) as caught:
        with_recipient_files([str(file)])
    assert f"`gpg --import {file}`" in caught.value.next_step


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_tab_writes_no_error_into_the_typed_line(shell: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["completion", shell], {}) == 0
    (call,) = (line for line in capsys.readouterr().out.splitlines() if "_BACKSTAY_COMPLETE=" in line)
    assert " 2>/dev/null)" in call
