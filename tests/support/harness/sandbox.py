"""A plugin of pytest: each file of tests gets a sandbox instead of this machine, and so does every process that it starts.

Whoever runs the tests may be root on a host with real backups. `backstay.runtime.machine` says what a sandbox replaces.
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
"""For a process in a chroot or in private namespaces, whose `/` already belongs to the test."""
REAL_HOME = {"HOME": os.path.expanduser("~")}
"""For installers and compilers, which need their user's settings and caches."""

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
    """Forget the settings of the person who runs the tests, except where the caches are."""
    caches = {"BACKSTAY_PEERS": str(catalogue.cache_directory()), "BACKSTAY_NATIVE_CACHE": str(native_cache())}
    for name in list(os.environ):
        if name.startswith(_OF_USER) and name not in _OF_TESTS:
            del os.environ[name]
    os.environ.update(caches | _NO_AWS_ACCOUNT)


@pytest.fixture(scope="session", autouse=True)
def sandboxes() -> Iterator[Path]:
    """The parent of all sandboxes, and itself the sandbox of the fixtures that several files share."""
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
    """The root directory of the machine, as the tests of this file see it."""
    directory = Path(tempfile.mkdtemp(prefix="", dir=sandboxes))
    with pytest.MonkeyPatch.context() as patch:
        _enter(directory, patch)
        yield directory


@pytest.fixture
def without_sandbox(monkeypatch: pytest.MonkeyPatch) -> None:
    """For a test of the real defaults. It may compute them, but must not use them."""
    monkeypatch.delenv(SANDBOX_VARIABLE)


def _enter(directory: Path, patch: pytest.MonkeyPatch) -> None:
    directory.chmod(0o755)  # some tests become another user
    for name in (SANDBOX_VARIABLE, "HOME", "TMPDIR"):
        patch.setenv(name, str(directory))


def _pass_on_to_children(patch: pytest.MonkeyPatch) -> None:
    """Many tests give a process only a few variables, as sudo and systemd do. It must stay in the sandbox all the same."""
    start = subprocess.Popen.__init__

    def start_in_sandbox(*arguments: Any, env: Mapping[str, str] | None = None, **options: Any) -> None:
        if env is not None and SANDBOX_VARIABLE in os.environ:
            env = {SANDBOX_VARIABLE: os.environ[SANDBOX_VARIABLE], **env}
        start(*arguments, env=env, **options)

    patch.setattr(subprocess.Popen, "__init__", start_in_sandbox)


def _refuse_usual_ports(patch: pytest.MonkeyPatch) -> None:
    """Made-up hosts and sample data name etcd's usual addresses. Whoever answers there is not ours, except in a private network."""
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
