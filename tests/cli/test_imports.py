"""A command loads what it uses: at the sizes of most clusters, imports take longer than the work."""

import lzma
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from backstay.testing import Etcd
from tests.support.commands.subprocess_cli import backstay, environment
from tests.support.samples.kubernetes_cases import ROOT

pytestmark = pytest.mark.slow

HEAVY = ("grpc", "rich", "cryptography", "nacl", "yaml", "google", "asyncio", "backstay.formats", "backstay.snapshot")
EVERY_COMMAND = "click .cli .durable .errors .formats .moved .repository .resolve .runtime .snapshot .telemetry .text"
CHECKSUMS = "google_crc32c ._native"
CLIENT = ".etcd .https google hpack"
REPOSITORY = ".backups .blobs .crypto .sources cryptography pyrage"
OWNER = ".host .etcd .https"
"""To find the user that etcd runs as, root looks for the installation."""
MAY_LOAD = {
    "snapshot save": CLIENT,
    "snapshot status": "",
    "snapshot restore": OWNER,
    "backup": f"{CLIENT} {REPOSITORY} .config .history .host .kube .policy",
    "restore": f"{OWNER} {REPOSITORY} .history",
    "restore --to": f".https {REPOSITORY} .history",
}
"""The packages beside the standard library; ours begin with a dot."""


def imported(*arguments: str) -> list[str]:
    """The modules that a command has loaded when it ends."""
    code = (
        f"import sys; before = set(sys.modules); sys.argv[1:] = {list(arguments)!r};"
        "import backstay.__main__ as own; own._leave = int; own.main();"
        "print('\\0', *sys.modules.keys() - before, file=sys.stderr)"
    )
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, env=environment(), timeout=60, check=True
    )
    return done.stderr.rpartition("\0")[2].split()


def of(packages: Sequence[str], modules: Sequence[str]) -> list[str]:
    return [name for name in modules for each in packages if name == each or name.startswith(each + ".")]


@pytest.mark.parametrize("arguments", [["--help"], ["--version"], ["bogus"]])
def test_help_imports_no_command_and_nothing_heavy(arguments: list[str]) -> None:
    modules = imported(*arguments)
    assert not of((*HEAVY, "backstay.cli.commands.explain"), modules)
    assert len(modules) < 250


def test_reading_a_file_or_a_repository_does_not_wait_for_the_network(tmp_path: Path) -> None:
    file, repository = tmp_path / "backup.db", tmp_path / "repository"
    file.write_bytes(lzma.decompress((ROOT / "k1.37.2" / "snapshot.db.xz").read_bytes()))
    network = ("grpc", "google.protobuf", "http.client", "ssl", "asyncio")
    for command in (["get", str(file), "/registry/namespaces/default"], ["kube", "get", str(file), "ns", "default"]):
        modules = imported(*command)
        assert "backstay.sources.stored" in modules
        assert not of((*network, "cryptography", "yaml", "tarfile"), modules)
    state = ("--state-dir", str(tmp_path / "state"))
    assert backstay("init", str(repository), "--plaintext", *state).returncode == 0
    modules = imported("status", str(repository), *state)
    assert "backstay.repository.repository" in modules
    assert not of(network, modules)


@pytest.mark.extended
def test_the_main_commands_load_only_their_own_packages(tmp_path: Path) -> None:
    file, repository, identity = (str(tmp_path / name) for name in ("backup.db", "repository", "identity"))
    state = ("--state-dir", str(tmp_path / "state"))
    made = backstay("init", repository, "--new-identity", identity, "--recovery-kit", str(tmp_path / "kit"), *state)
    assert made.returncode == 0
    with Etcd() as etcd:
        connection = ("--endpoints", etcd.endpoint)
        arguments = {
            "snapshot save": (file, *connection),
            "snapshot status": (file,),
            "snapshot restore": (file, "--data-dir", str(tmp_path / "first")),
            "backup": (repository, *connection, *state),
            "restore": (repository, "--to", f"{tmp_path}/second/", "--identity", identity, *state),
            "restore --to": (f"{tmp_path}/restored.db", repository, "--identity", identity, *state),
        }
        loaded = {command: packages(imported(*command.split(), *arguments[command])) for command in MAY_LOAD}
    assert (tmp_path / "first/member/snap/db").exists() and (tmp_path / "second/member/snap/db").exists()
    allowed = {command: f"{EVERY_COMMAND} {CHECKSUMS} {own}".split() for command, own in MAY_LOAD.items()}
    assert {command: sorted(loaded[command].difference(allowed[command])) for command in MAY_LOAD} == {
        command: [] for command in MAY_LOAD
    }


def packages(modules: Sequence[str]) -> set[str]:
    """The packages of `modules`, in the notation of `MAY_LOAD`."""
    paths = [name.split(".") for name in modules if name not in ("backstay", "backstay.__main__")]
    found = {f".{path[1]}" if path[0] == "backstay" else path[0] for path in paths}
    return {name for name in found - sys.stdlib_module_names if not name.startswith("_")}  # parts of libraries in C
