"""Each receiver in `alert` gets each alert once, whatever happens to the others."""

import tomllib
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.testing import Etcd


def receiver(path: Path) -> str:
    """A program that notes the state of each alert, and fails while the file NAME.down exists."""
    path.write_text(f'#!/bin/sh\n[ -e {path}.down ] && exit 1\necho "$BACKSTAY_ALERT_STATE" >>{path}.got\n')
    path.chmod(0o755)
    return str(path)


@pytest.mark.extended(after=1)
@pytest.mark.slow
@pytest.mark.parametrize("broken", ["first", "second"])
def test_a_receiver_that_fails_gets_the_alert_later_and_the_other_only_once(
    broken: str, etcd: Etcd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    environment = {"BACKSTAY_STATE_DIR": str(tmp_path / "state"), "PATH": "", **etcd.environment}
    programs = [receiver(tmp_path / name) for name in ("first", "second")]
    (other,) = {"first", "second"} - {broken}

    def got(name: str) -> list[str]:
        return Path(f"{name}.got").read_text().split()

    assert run(["config", "init", "--to", "near", *(f"--alert={each}" for each in programs)], environment) == 0
    config = Path("backstay.toml")
    text = config.read_text()
    assert tomllib.loads(text)["alert"] == programs
    assert run(["run", "--now"], environment) == 0

    Path(f"{broken}.down").touch()
    assert run(["config", "check", "--test-alert"], environment) == 3
    config.write_text(text.replace('", "', '",\n  "') + "a mistake")
    assert run(["run", "--now"], environment) == 2
    assert (got(broken), got(other)) == (["test"], ["test", "test", "failing"])

    Path(f"{broken}.down").unlink()
    assert run(["run", "--now"], environment) == 2
    config.write_text(text)
    assert run(["run", "--now"], environment) == 0
    assert (got(broken), got(other)) == (["test", "failing", "ok"], ["test", "test", "failing", "ok"])


def test_a_mistake_in_the_list_does_not_silence_the_valid_receivers(tmp_path: Path) -> None:
    program, config = receiver(tmp_path / "pager"), tmp_path / "backstay.toml"
    lists = (
        f'[\n  # Bob\'s pager [night]\n  "{program}",\n]',
        f'["ops.example.org", "{program}"]',
        f'["ops.example.org" "{program}"',
    )
    for number, written in enumerate(lists):
        state = tmp_path / str(number)
        (state / "clusters/shop").mkdir(parents=True)
        config.write_text(f'alert = {written}\nstate_dir = "{state}"\n[clusters.shop]\n')
        assert run(["run", "--once", "--config", str(config)], {"PATH": ""}) == 2
        assert Path(f"{program}.got").read_text().split() == ["failing"] * (number + 1), written
