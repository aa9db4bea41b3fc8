"""backstay as a process: signals, closed pipes, full disks and completion."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands.subprocess_cli import backstay, environment
from tests.support.harness.peers import NOT_FOUND

pytestmark = pytest.mark.slow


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


def test_doctor_starts_on_a_full_disk_of_a_host_with_selinux(tmp_path: Path) -> None:
    """Python's ctypes needs executable memory. With SELinux, conda-forge's libffi gets that from a temporary file."""
    if sys.platform != "linux" or subprocess.run(["unshare", "--mount", "true"], check=False).returncode:
        pytest.skip(f"{NOT_FOUND}private mounts: they need root")
    script = """
        mount -t tmpfs none /proc
        echo 'selinuxfs /sys/fs/selinux selinuxfs rw 0 0' >/proc/mounts
        mount -t tmpfs none /dev/shm
        mkdir -p "$TMPDIR"
        mount -t tmpfs -o size=4k none "$TMPDIR"
        head -c 4096 /dev/zero >"$TMPDIR/filler"
        exec "$0" -m backstay doctor --help
    """
    command = ["unshare", "--mount", "sh", "-ec", script, sys.executable]
    variables = environment() | {"TMPDIR": str(tmp_path)}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")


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
