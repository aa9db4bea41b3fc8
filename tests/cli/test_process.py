"""backstay as a process: what `--help` imports, signals, closed pipes, full disks and completion."""

from __future__ import annotations

import lzma
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support.kubernetes_cases import ROOT
from tests.support.subprocess_cli import backstay, environment

HEAVY = ("grpc", "rich", "cryptography", "nacl", "yaml", "google", "asyncio", "backstay.formats", "backstay.snapshot")


def imported(*arguments: str) -> list[str]:
    """The modules that a command has loaded when it ends."""
    code = (
        f"import sys; sys.argv[1:] = {list(arguments)!r}; import backstay.__main__ as own; own._leave = int; own.main();"
        "print('\\n'.join(sys.modules), file=sys.stderr)"
    )
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, env=environment(), timeout=60, check=True
    )
    return done.stderr.split()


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
    assert backstay("init", str(repository), "--plaintext").returncode == 0
    modules = imported("status", str(repository))
    assert "backstay.repository.repository" in modules
    assert not of(network, modules)


def test_gnu_style_exit_of_an_unknown_command() -> None:
    done = backstay("explian")
    assert done.returncode == 2
    assert done.stdout == ""
    assert "Did you mean 'explain'?" in done.stderr


def test_a_closed_output_pipe_is_not_an_error() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "backstay", "explain"]
    done = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, env=environment(), timeout=60, check=False)
    os.close(writer)
    assert (done.returncode, done.stderr) == (141, b"")


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="no /dev/full here")
def test_output_that_does_not_fit_is_an_error() -> None:
    with open("/dev/full", "wb") as full:
        command = [sys.executable, "-m", "backstay", "explain"]
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, env=environment(), timeout=60, check=False)
    assert done.returncode == 8
    assert done.stderr.startswith(b"Error: No space left on device\n")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_signal_lets_the_command_clean_up(number: signal.Signals, tmp_path: Path) -> None:
    code = f"""
import signal, sys, time, types, click
from backstay.cli import app, command_table as commands
from backstay.cli.context import own_command
for each in (signal.SIGTERM, signal.SIGHUP):
    signal.signal(each, signal.SIG_DFL)
signal.signal(signal.SIGINT, signal.default_int_handler)
@own_command(examples="backstay wait")
def wait(call):
    try:
        print("ready", flush=True)
        while True:  # `pause` would miss a signal that comes just before it
            time.sleep(0.01)
    finally:
        open({str(tmp_path / "cleaned")!r}, "w").close()
sys.modules["waiting"] = types.SimpleNamespace(command=wait)
commands.TABLE = (commands.CommandRow("wait", commands.Section.LEARN, "Wait", "waiting"),)
app.build_root.__defaults__ = (commands.TABLE, {{}})
from backstay.__main__ import main as start
sys.argv[1:] = ["wait"]
sys.exit(start())
"""
    with subprocess.Popen(
        [sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment(), text=True
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
        process.send_signal(number)
        _, stderr = process.communicate(timeout=30)
    assert process.returncode == 130
    assert stderr.startswith("Error: interrupted\n")
    assert (tmp_path / "cleaned").exists()


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_prints_a_script(shell: str) -> None:
    done = backstay("completion", shell)
    assert done.returncode == 0
    assert "_BACKSTAY_COMPLETE" in done.stdout


def test_completion_answers_the_shell() -> None:
    done = backstay(COMP_WORDS="backstay exp", COMP_CWORD="1", _BACKSTAY_COMPLETE="bash_complete")
    assert done.stdout == "plain,explain\n"
    done = backstay(COMP_WORDS="backstay completion ", COMP_CWORD="2", _BACKSTAY_COMPLETE="bash_complete")
    assert done.stdout == "plain,bash\nplain,zsh\nplain,fish\n"
