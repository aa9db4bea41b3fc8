"""What other programs are started with: nothing of ours that is secret, and no module from where backstay happens to stand."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.runtime.child_processes import (
    environment_for,
    open_process,
    program_of,
    python_command,
    python_environment,
    send_signal,
)


def test_a_child_gets_what_it_needs_and_no_secret() -> None:
    whole = {
        "PATH": "/bin", "HOME": "/h", "LC_ALL": "C", "GNUPGHOME": "/g", "GPG_TTY": "/dev/tty",
        "BACKSTAY_PASSPHRASE": "secret", "AWS_SECRET_ACCESS_KEY": "secret", "ETCDCTL_PASSWORD": "secret", "ETCD_NAME": "n",
    }  # fmt: skip
    assert environment_for(environment=whole) == {"PATH": "/bin", "HOME": "/h", "LC_ALL": "C"}
    assert environment_for("GNUPGHOME", "GPG_*", environment=whole).keys() - {"PATH", "HOME", "LC_ALL"} == {
        "GNUPGHOME", "GPG_TTY",
    }  # fmt: skip


@pytest.mark.parametrize(
    "program", [python_command("backstay"), list(program_of(["__main__.py"], sys.executable))], ids=["child", "unit"]
)
def test_a_python_child_runs_nothing_that_lies_in_the_current_directory(
    program: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever could leave a file where root runs backstay had it run as root."""
    for name in ("backstay.py", "json.py", "secrets.py", "grpc.py"):
        (tmp_path / name).write_text("import pathlib; pathlib.Path('was-run').touch()\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(("", str(tmp_path), os.environ.get("PYTHONPATH", ""))))
    monkeypatch.setenv("BACKSTAY_PASSPHRASE", "secret")
    environment = python_environment()
    assert "BACKSTAY_PASSPHRASE" not in environment
    done = subprocess.run(
        [*program, "version"], env=environment, stdin=subprocess.DEVNULL,
        capture_output=True, check=False,
    )  # fmt: skip
    assert b"ModuleNotFoundError" not in done.stderr
    assert not (tmp_path / "was-run").exists()


def test_a_process_is_signalled_without_pythons_own_functions(monkeypatch: pytest.MonkeyPatch) -> None:
    """conda-forge's and uv's builds of Python lack them."""
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)
    with subprocess.Popen(["/bin/sleep", "60"]) as process:
        descriptor = open_process(process.pid)
        send_signal(descriptor, signal.SIGTERM)
        assert process.wait(timeout=30) == -signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        send_signal(descriptor, signal.SIGTERM)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        open_process(process.pid)
