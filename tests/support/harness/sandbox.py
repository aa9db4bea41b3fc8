"""A pytest plugin that runs each test file, and every process that it starts, in a sandbox.

The tests may be run as root on a host with real backups. See `backstay.runtime.machine` for what the sandbox replaces.
"""

import errno
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from backstay.runtime.machine import SANDBOX_VARIABLE
from tools.peers import catalogue
from tools.setup_environment import native_cache

NO_SANDBOX = {SANDBOX_VARIABLE: ""}
"""The environment variables that turn off the test sandbox. They are for processes whose root file system is already
isolated by a chroot or by private namespaces.
"""
REAL_HOME = {"HOME": os.path.expanduser("~")}
"""The environment that restores the real home directory, for installers and compilers that need the user's settings and caches."""

_OF_TESTS = (
    "BACKSTAY_NATIVE",
    "BACKSTAY_OPERATOR_MANIFESTS",
    "BACKSTAY_BITNAMI",
    "BACKSTAY_MILVUS_ETCD",
)
_OF_USER = ("BACKSTAY_", "ETCD_", "ETCDCTL_", "ETCDUTL_", "KUBE", "XDG_", "SUDO_", "SSH_AUTH_SOCK", "JOURNAL_STREAM")
_ETCD_PORTS = (2379, 2380, 2381)
_THIS_MACHINE = ("127.0.0.1", "::1", "localhost")
_NO_AWS_ACCOUNT = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}


def pytest_configure() -> None:
    """Remove the user's own settings from the environment, keeping the cache locations."""
    caches = {"BACKSTAY_PEERS": str(catalogue.cache_directory()), "BACKSTAY_NATIVE_CACHE": str(native_cache())}
    for name in list(os.environ):
        if name.startswith(_OF_USER) and name not in _OF_TESTS:
            del os.environ[name]
    os.environ.update(caches | _NO_AWS_ACCOUNT)


@pytest.fixture(scope="session", autouse=True)
def sandboxes() -> Iterator[Path]:
    """Yield the parent directory of all sandboxes, which is also the sandbox for fixtures shared between test files."""
    with (
        tempfile.TemporaryDirectory(prefix="tests-", ignore_cleanup_errors=True) as directory,
        pytest.MonkeyPatch.context() as patch,
    ):
        _enter(Path(directory), patch)
        _pass_on_to_children(patch)
        _refuse_usual_ports(patch)
        yield Path(directory)


@pytest.fixture(scope="module", autouse=True)
def sandbox(sandboxes: Path) -> Iterator[Path]:
    """Yield the sandbox directory that the tests in this file see as the machine's root directory."""
    directory = Path(tempfile.mkdtemp(prefix="", dir=sandboxes))
    with pytest.MonkeyPatch.context() as patch:
        _enter(directory, patch)
        yield directory


@pytest.fixture
def without_sandbox(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable the sandbox to test the real default values. The test may compute these defaults but must not act on them."""
    monkeypatch.delenv(SANDBOX_VARIABLE)


def _enter(directory: Path, patch: pytest.MonkeyPatch) -> None:
    directory.chmod(0o755)  # Some tests switch to another user.
    for name in (SANDBOX_VARIABLE, "HOME", "TMPDIR"):
        patch.setenv(name, str(directory))


def _pass_on_to_children(patch: pytest.MonkeyPatch) -> None:
    """Patch `Popen` to keep child processes in the sandbox even if a test gives them a minimal environment, as sudo and
    systemd do.
    """
    start = subprocess.Popen.__init__

    def start_in_sandbox(*arguments: Any, env: Mapping[str, str] | None = None, **options: Any) -> None:
        if env is not None and SANDBOX_VARIABLE in os.environ:
            env = {SANDBOX_VARIABLE: os.environ[SANDBOX_VARIABLE], **env}
        start(*arguments, env=env, **options)

    patch.setattr(subprocess.Popen, "__init__", start_in_sandbox)


def _refuse_usual_ports(patch: pytest.MonkeyPatch) -> None:
    """Refuse connections to etcd's default ports on localhost, except inside a private network namespace.

    Simulated hosts and sample data use these addresses, and a server that listens there does not belong to the tests.
    """
    network = Path("/proc/thread-self/ns/net")
    of_machine = network.readlink()
    real_connect = socket.socket.connect
    real_connect_ex = socket.socket.connect_ex

    def is_refused(address: Any) -> bool:
        is_usual = isinstance(address, tuple) and address[0] in _THIS_MACHINE and address[1] in _ETCD_PORTS
        return is_usual and network.readlink() == of_machine

    def connect(client: socket.socket, address: Any) -> None:
        if is_refused(address):
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        real_connect(client, address)

    def connect_ex(client: socket.socket, address: Any) -> int:
        return errno.ECONNREFUSED if is_refused(address) else real_connect_ex(client, address)

    patch.setattr(socket.socket, "connect", connect)
    patch.setattr(socket.socket, "connect_ex", connect_ex)
