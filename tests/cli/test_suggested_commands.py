"""What backstay suggests is typed exactly as it is printed: it parses, means the right thing, and does nothing else."""

import dataclasses
import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import build_root, run
from backstay.doctor import checks
from backstay.doctor.diagnosis import diagnose, run_checks
from backstay.doctor.facts import Facts
from backstay.host.discovery import InstallationKind
from backstay.recover.bootstrap.survivors import parse as parse_survivor
from tests.support.backups.sample_repository import small_history
from tests.support.commands.command_parser import parse
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.commands.typed_commands import AWKWARD, arguments_of, commands_in
from tests.support.harness.peers import Peer
from tests.support.hosts.distribution_hosts import HOSTS
from tests.support.hosts.kubelet import ControlPlane
from tests.support.incidents.doctor_failures import DAMAGED, DEAD
from tests.support.incidents.doctor_triggers import TRIGGERS
from tests.support.samples import golden
from tests.unit.doctor.healthy import INSTALLATION, facts, peer

NAMES = ("control-plane", "cp2", "cp3", "near")
LINE = "{} member={} cluster=1 last=3,{} revision=9 hash=1 compacted=-1 data=whole state=stopped"
SURVIVORS = tuple(parse_survivor(LINE.format(*each)) for each in (("control-plane", 1, 5), ("cp2", 2, 7)))
OTHERS = (peer("cp2", ""), peer("cp3", ""))


@pytest.fixture
def empty(tmp_path: Path) -> Path:
    """Where commands are typed: whatever they write shows there."""
    (tmp_path / "empty").mkdir()
    return tmp_path / "empty"


def assert_typed(commands: Iterable[str], empty: Path, *, least: int = 1) -> None:
    """Each command runs, those of backstay parse, and `least` of them take the awkward name as it is."""
    reached = set()
    for command in commands:
        for program, *words in arguments_of(command, empty):
            if program == "backstay":
                parse(build_root(), words)
            if any(AWKWARD in word for word in words):
                reached.add(command)
    assert len(reached) >= least, reached


def renamed(value: Any) -> Any:
    """`value` with awkward names for members and repositories, and awkward directories."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return replace(
            value, **{each.name: renamed(getattr(value, each.name)) for each in dataclasses.fields(value) if each.init}
        )
    if isinstance(value, Path):
        return Path("/", AWKWARD, *value.parts[1:]) if value.is_absolute() and len(value.parts) > 1 else value
    if isinstance(value, str):
        return AWKWARD if value in NAMES else value
    if isinstance(value, Mapping):
        return {key: renamed(each) for key, each in value.items()}
    if hasattr(value, "_make"):
        return value._make(map(renamed, value))
    return type(value)(map(renamed, value)) if type(value) in (tuple, frozenset) else value


def hosts() -> Iterable[Facts]:
    """Every trouble that doctor knows, and lost clusters of every kind."""
    yield from (make() for make in TRIGGERS.values())
    yield facts(**DEAD, stored=DAMAGED, repositories=("near",), backups=())
    yield facts(**DEAD, peers=OTHERS)
    yield facts(**DEAD, peers=OTHERS, survivors=SURVIVORS)
    for kind in (InstallationKind.SYSTEMD, InstallationKind.OPENSHIFT, InstallationKind.KUBEADM_FILES):
        yield facts(**DEAD, stored=DAMAGED, installation=replace(INSTALLATION, kind=kind))


@pytest.mark.slow
def test_every_next_command_of_doctor_works_as_printed(empty: Path) -> None:
    commands = set()
    for host in map(renamed, hosts()):
        commands.add(diagnose(run_checks(checks.ALL, host), host).next_command)
    assert_typed(commands - {""}, empty, least=8)


def test_next_steps_about_files_with_awkward_names_work_as_printed(
    tmp_path: Path, empty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / AWKWARD
    folder.mkdir()
    damaged = bytearray(golden.snapshot("3.6.16"))
    damaged[3 * 4096 : 5 * 4096] = bytes(2 * 4096)
    file = folder / "etcd.db"
    file.write_bytes(damaged)
    commands = set[str]()
    for words in (
        ("snapshot", "verify", file),
        ("snapshot", "status", file),
        ("snapshot", "restore", file, "--data-dir", folder / "new"),
        ("snapshot", "restore", file, "--skip-hash-check", "--data-dir", folder / "new"),
        ("keys", file),
        ("snapshot", "salvage", file, "--to", folder / "saved.db"),
        ("snapshot", "save", folder / "none" / "etcd.db", "--from", file),
    ):
        run([str(each) for each in words], {"TMPDIR": str(tmp_path)})
        said = capsys.readouterr()
        commands |= set(commands_in(said.out + said.err))
    assert_typed(commands, empty, least=5)


def test_the_command_that_ends_a_lease_names_the_lease(
    tmp_path: Path, empty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / AWKWARD).mkdir()
    cli = RepositoryCli(tmp_path / AWKWARD, capsys)
    cli.found()
    cli.back_up(small_history())
    lease = cli.place / "gc" / f"{42:016d}"
    lease.mkdir(parents=True)
    (lease / "00000000").write_text("somebody\n")
    assert cli.run("retention", "sweep", cli.place) == 11
    (command,) = commands_in(cli.err)
    ((program, *words),) = arguments_of(command, empty)
    assert (program, words[-2:]) == ("backstay", [str(cli.place), "42"])
    assert cli.run(*words) == 0
    assert cli.run("retention", "sweep", cli.place) == 0


def test_recover_names_members_that_anybody_may_have_named(
    newest_peer: Peer, tmp_path: Path, empty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node = ControlPlane(tmp_path / "host", newest_peer)
    manifest = node.manifests / "etcd.yaml"
    other = f"{AWKWARD}=https://127.0.0.1:1"
    lines = manifest.read_text().splitlines(keepends=True)
    changed = [
        f"    - {json.dumps(f'{line.strip()[2:]},{other}')}\n" if "--initial-cluster=" in line else line
        for line in lines
    ]
    assert changed != lines
    manifest.write_text("".join(changed))
    snapshot = tmp_path / "etcd.db"
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    environment = {"BACKSTAY_HOST_ROOT": str(node.root), "PATH": ""}
    assert run(("recover", "--from", str(snapshot), "--yes"), environment) != 0
    said = " ".join(capsys.readouterr().err.split())
    gone = said[said.index("--gone") :].partition(" log: ")[0]
    ((_, *words),) = arguments_of(f"backstay recover --from {snapshot} {gone}", empty)
    parse(build_root(), words)
    assert f"--gone={AWKWARD}" in words


@pytest.mark.parametrize("distribution", ["k3s", "rke2", "k0s", "openshift", "talos"])
def test_commands_for_distributions_quote_awkward_file_names(
    distribution: str, tmp_path: Path, empty: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    root, snapshot = tmp_path / AWKWARD / "host", tmp_path / AWKWARD / "etcd.db"
    if distribution in ("k0s", "openshift"):
        HOSTS[distribution]().write(root)
    data = root / "srv" / AWKWARD
    (data / "server/db/etcd").mkdir(parents=True)
    settings = root / "etc/rancher" / distribution / "config.yaml"
    settings.parent.mkdir(parents=True)
    settings.write_text(json.dumps({"data-dir": f"/srv/{AWKWARD}", "server": "https://127.0.0.1:1"}))
    snapshot.write_bytes(golden.snapshot("3.6.16"))
    options = ("--for", distribution, "--dry-run", "-o", "json")
    environment = {"BACKSTAY_HOST_ROOT": str(root), "PATH": ""}
    assert run(("recover", "--from", str(snapshot), *options), environment) == 0
    commands = [each["command"] for each in json.loads(capsys.readouterr().out)["steps"]]
    assert_typed(commands, empty, least=0 if distribution == "talos" else 1)  # its file lies in the current directory


def test_the_command_that_unpacks_a_file_quotes_its_name(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "my backup; x.db"
    file.write_bytes(b"\x04\x22\x4d\x18" + bytes(20000))
    assert run(["snapshot", "verify", str(file)], {}) != 0
    assert f"lz4 -d '{file}'" in "".join(capsys.readouterr())
