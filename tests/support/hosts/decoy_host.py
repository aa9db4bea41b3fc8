"""Detects whether commands touch an existing backstay installation.

The module sets up a decoy installation as described in the README and runs the commands. It then prints, as JSON, which
of the decoy's files and ports each command accessed. Because it writes to /etc and /var/lib, it must only be started
through `touched_by`, which runs it in private namespaces.
"""

import json
import select
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from backstay.lab.isolation.linux_namespaces import enclose
from backstay.testing import Etcd
from tests.support.commands.subprocess_cli import environment
from tests.support.harness.peers import NOT_FOUND
from tests.support.harness.sandbox import NO_SANDBOX

_ROOT = Path(__file__).parents[3]
_UNSHARE = ("unshare", "--map-root-user", "--mount")
_MOUNTS = """
mount -t tmpfs -o strictatime none "$0"
mkdir "$0/etc" "$0/lib"
for name in passwd group ld.so.cache; do [ ! -e /etc/$name ] || cp /etc/$name "$0/etc"; done
mount --bind "$0/lib" /var/lib
mount --bind "$0/etc" /etc
exec "$@"
"""
_CONFIGURATION = Path("/etc/backstay/backstay.toml")
_ADDRESS = ("127.0.0.1", 2379)


def touched_by(commands: list[list[str]], directory: Path) -> list[list[str]]:
    """Run the commands next to a decoy installation. For each command, return the decoy's files and ports that it
    accessed. `directory` must be empty.
    """
    private = [*_UNSHARE, "sh", "-ec", _MOUNTS, str(directory)]
    if subprocess.run(["env", *private, sys.executable, "-c", ""], capture_output=True, check=False).returncode:
        pytest.skip(f"{NOT_FOUND}private namespaces: this user cannot create them")
    command = [*private, sys.executable, "-c", f"from {__name__} import _main; _main()", json.dumps(commands)]
    return json.loads(subprocess.check_output(command, cwd=_ROOT, env=environment(**NO_SANDBOX)))


def _run(*command: str) -> None:
    subprocess.run(command, stdout=sys.stderr, check=True)


def _set_up() -> None:
    backstay = (sys.executable, "-m", "backstay")
    with Etcd(in_process=True) as etcd:
        _run(*backstay, "config", "init", "--to", "/var/lib/backups", "--endpoints", etcd.endpoint, str(_CONFIGURATION))
        _run(*backstay, "backup", "near")
        port = etcd.endpoint.rpartition(":")[2]
    _CONFIGURATION.write_text(_CONFIGURATION.read_text().replace(f":{port}", f":{_ADDRESS[1]}"))


def _file_times() -> set[tuple[str, int, int]]:
    files = (path for top in (_CONFIGURATION.parent, Path("/var/lib")) for path in top.rglob("*") if path.is_file())
    return {(str(file), file.stat().st_atime_ns, file.stat().st_ctime_ns) for file in files}


def _observe(command: list[str]) -> list[str]:
    before = _file_times()
    with socket.create_server(_ADDRESS) as listener:
        _run(*command)
        is_contacted = bool(select.select([listener], [], [], 0)[0])
    files = sorted({file for file, _, _ in before ^ _file_times()})
    return [*files, "port 2379"] if is_contacted else files


def _main() -> None:
    assert not enclose()  # Enter a private network namespace.
    _set_up()
    json.dump([_observe(command) for command in json.loads(sys.argv[1])], sys.stdout)
