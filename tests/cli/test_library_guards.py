"""What the command line refuses to look into, the library refuses too, with the same error: each guard through every door."""

import fcntl
import json
import shutil
from collections.abc import Callable
from contextlib import redirect_stderr
from dataclasses import dataclass
from io import StringIO
from pathlib import Path

import pytest

import backstay
from backstay.cli.app import run
from backstay.crypto import read_recipients
from backstay.crypto.key_slots import read_identities
from backstay.errors import BackstayError
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import forget_daily_keys
from tests.support.samples import golden

PLACE, STATE, KEY, OTHER_KEY = "place", "state", "operator.key", "other.key"


@pytest.fixture(scope="module")
def founded(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository with two points and a trust document that this host has seen, and `older`, which it was before."""
    workdir = tmp_path_factory.mktemp("desk")
    environment = {"BACKSTAY_STATE_DIR": str(workdir / STATE), "TMPDIR": str(workdir)}

    def succeed(*arguments: object) -> None:
        assert run([str(each) for each in arguments], environment) == 0

    place, kit, cluster = workdir / PLACE, workdir / "kit.txt", Cluster()
    succeed("init", place, "--new-identity", workdir / KEY, "--recovery-kit", kit)
    succeed(
        "init", workdir / "another", "--new-identity", workdir / OTHER_KEY, "--recovery-kit", workdir / "another.txt"
    )
    for number in range(2):
        if number:
            shutil.copytree(place, workdir / "older")
            auditor = read_identities((workdir / "another.txt").read_text(), "another.txt")[0].public
            succeed("recipient", "add", place, "audit", auditor, "--root-key", kit, "--only-new")
        cluster.put(b"/registry/pods/default/web", b"%d" % number)
        succeed("backup", place, "--from", cluster.file(workdir / f"{number}.db"))
    forget_daily_keys(workdir / STATE)
    return workdir


@pytest.fixture
def workdir(founded: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """`founded` to spoil; the library finds its state as a host would."""
    monkeypatch.setenv("BACKSTAY_STATE_DIR", str(tmp_path / "desk" / STATE))
    return Path(shutil.copytree(founded, tmp_path / "desk"))


def roll_back(workdir: Path) -> None:
    shutil.rmtree(workdir / PLACE)
    (workdir / "older").rename(workdir / PLACE)


def lose_the_newest_trust(workdir: Path) -> None:
    max((workdir / PLACE / "trust").iterdir()).unlink()


def lose_all_trust(workdir: Path) -> None:
    shutil.rmtree(workdir / PLACE / "trust")


def forget_the_description(workdir: Path) -> None:
    (workdir / PLACE / "backstay.json").write_text("{}")


def lose_a_manifest(workdir: Path) -> None:
    min(path for path in (workdir / PLACE / "manifests").rglob("*") if path.is_file()).unlink()


def lose_the_runs(workdir: Path) -> None:
    shutil.rmtree(workdir / PLACE / "runs")


def damage_the_runs(workdir: Path) -> None:
    for path in (workdir / PLACE / "runs").rglob("*"):
        if path.is_file():
            path.write_bytes(path.read_bytes()[:-1] + b"\0")


def cut_the_snapshot(workdir: Path) -> None:
    (workdir / "0.db").write_bytes(golden.snapshot("3.6.16")[:9_000])


def write_prose(workdir: Path) -> None:
    (workdir / "0.db").write_text("no snapshot\n")


def seal_for_somebody_else(workdir: Path) -> None:
    recipients = read_recipients([read_identities((workdir / OTHER_KEY).read_text(), "")[0].public], {})
    with (workdir / "1.db").open("rb") as source, (workdir / "0.db").open("wb") as target:
        recipients.encrypt(source, target)


def nothing(workdir: Path) -> None:
    """The guard is about what is asked, not about what is there."""


@dataclass(frozen=True)
class Guard:
    """What is spoilt, and how it is looked into then."""

    spoil: Callable[[Path], None]
    code: str
    source: str = PLACE
    key: str = KEY
    at: str = ""


GUARDS = [
    Guard(roll_back, "repository-rolled-back"),
    Guard(lose_the_newest_trust, "repository-rolled-back"),
    Guard(lose_all_trust, "chain-broken"),
    Guard(forget_the_description, "object-damaged"),
    Guard(lose_a_manifest, "chain-broken"),
    Guard(lose_the_runs, "object-missing"),
    Guard(damage_the_runs, "object-damaged"),
    Guard(nothing, "key-unavailable", key=OTHER_KEY),
    Guard(nothing, "key-unavailable", key=""),
    Guard(nothing, "identity-invalid", key="gone.key"),
    Guard(nothing, "point-not-found", at="2020-01-01"),
    Guard(nothing, "usage", at="nonsense"),
    Guard(nothing, "source-not-found", source="gone.db"),
    Guard(nothing, "usage", source="0.db", at="latest"),
    Guard(write_prose, "format-invalid", source="0.db"),
    Guard(cut_the_snapshot, "format-invalid", source="0.db"),
    Guard(seal_for_somebody_else, "decryption-failed", source="0.db"),
]


def by_command(workdir: Path, guard: Guard) -> str:
    """The code of the error of `backstay keys`; empty where there is none."""
    key = ["-i", str(workdir / guard.key)] if guard.key else []
    at = ["--at", guard.at] if guard.at else []
    with redirect_stderr(StringIO()) as said:
        status = run(
            ["keys", str(workdir / guard.source), *key, *at, "-o", "json"], {"BACKSTAY_STATE_DIR": str(workdir / STATE)}
        )
    return json.loads(said.getvalue().splitlines()[-1])["code"] if status else ""


def by_library(workdir: Path, guard: Guard) -> None:
    """`backstay.open_source`."""
    identities = [workdir / guard.key] if guard.key else []
    with backstay.open_source(workdir / guard.source, identities=identities, at=guard.at or 0) as backup:
        list(backup.list())


@pytest.mark.slow
@pytest.mark.parametrize("guard", GUARDS, ids=lambda guard: f"{guard.spoil.__name__}-{guard.code}")
def test_every_entry_point_refuses_with_the_same_error(workdir: Path, guard: Guard) -> None:
    guard.spoil(workdir)
    assert by_command(workdir, guard) == guard.code
    with pytest.raises(BackstayError) as refused:
        by_library(workdir, guard)
    assert refused.value.kind.code == guard.code


def test_every_entry_point_opens_a_valid_source(workdir: Path) -> None:
    for source in (PLACE, "0.db"):
        guard = Guard(nothing, "", source)
        assert by_command(workdir, guard) == ""
        by_library(workdir, guard)


def test_a_directory_locked_by_etcd_is_refused_by_every_entry_point(workdir: Path) -> None:
    assert (
        run(["snapshot", "restore", str(workdir / "0.db"), f"--data-dir={workdir / 'data'}", "--skip-hash-check"], {})
        == 0
    )
    with (workdir / "data" / "member" / "snap" / "db").open("rb") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        test_every_entry_point_refuses_with_the_same_error(workdir, Guard(nothing, "directory-in-use", "data"))
