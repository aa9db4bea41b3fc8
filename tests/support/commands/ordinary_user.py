"""Runs commands as a non-root user, as the labs require, even if the tests run as root.

    with ordinary_user() as user:
        user.run("-m", "backstay", "lab")  # Run Python with an empty home directory.
        user.peer(peers.newest())  # Get an etcd binary that the user can run.

If the tests are not running as root, the current user is used. Files that only root can read, such as an interpreter in
root's home directory or the cached etcd binaries, are linked or copied to a world-readable location.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import backstay
from backstay.lab.state.directories import remove
from backstay.runtime.machine import SANDBOX_VARIABLE
from tests.support.commands.other_user import NOBODY
from tests.support.harness.peers import Peer

SOURCES = Path(backstay.__file__).resolve().parent.parent
_ASKED = "import backstay, click, cryptography, grpc, yaml"


@dataclass(slots=True)
class OrdinaryUser:
    """A non-root user with a temporary home directory that is removed after the test."""

    home: Path
    python: str = sys.executable
    environment: dict[str, str] = field(default_factory=dict)
    become: dict[str, Any] = field(default_factory=dict)

    def run(self, *arguments: str, seconds: float = 240, **more: Any) -> subprocess.CompletedProcess[str]:
        """Run Python with `arguments` as this user and wait for it to exit."""
        options = {
            "capture_output": True,
            "text": True,
            "timeout": seconds,
            "cwd": self.home,
            "stdin": subprocess.DEVNULL,
        }
        return subprocess.run([self.python, *arguments], env=self.environment, **{**options, **self.become, **more})

    def start(self, *arguments: str, **more: Any) -> subprocess.Popen[str]:
        """Start Python with `arguments` as this user without waiting for it to exit."""
        return subprocess.Popen(
            [self.python, *arguments], env=self.environment, text=True, cwd=self.home, **{**self.become, **more}
        )

    def peer(self, peer: Peer) -> Path:
        """Make an etcd release and its tools accessible to this user, and return the path of the etcd binary."""
        place = self.home.parent / f"etcd-{peer.version}"
        if not place.exists():
            place.mkdir(mode=0o755)
            for program in filter(None, (peer.etcd, peer.etcdctl, peer.etcdutl)):
                _link(str(program), str(place / program.name))
        return place / "etcd"


@contextmanager
def ordinary_user() -> Iterator[OrdinaryUser]:
    """Provide a non-root user with a temporary home directory for the duration of the block."""
    with tempfile.TemporaryDirectory(prefix="user-", ignore_cleanup_errors=True) as directory:
        place = Path(directory)
        place.chmod(0o755)
        user = OrdinaryUser(place / "home")
        user.home.mkdir(mode=0o700)
        kept = {name: text for name, text in os.environ.items() if name in ("PATH", "LANG", "BACKSTAY_NATIVE")}
        user.environment = {**kept, "HOME": str(user.home), "TMPDIR": str(user.home), "PYTHONSAFEPATH": "1"}
        user.environment[SANDBOX_VARIABLE] = str(user.home)
        if os.geteuid() == 0:
            os.chown(user.home, NOBODY, NOBODY)
            user.become = {"user": NOBODY, "group": NOBODY, "extra_groups": []}
            user.python, path = _readable_python(user, place)
            user.environment |= path
        yield user
        remove(user.home)


def _readable_python(user: OrdinaryUser, place: Path) -> tuple[str, Mapping[str, str]]:
    """Return a Python interpreter that the user can run, and the environment variables that it needs to find the packages."""
    packages = next(each for each in sys.path if each.endswith("site-packages"))
    system = os.path.realpath(sys.executable)
    path = {"PYTHONPATH": os.pathsep.join((str(SOURCES), packages))}
    for python, more in ((sys.executable, {}), (system, path)):
        if _works(user, python, more):
            return python, more
    for name, source in (("python", sys.base_prefix), ("packages", packages), ("sources", str(SOURCES))):
        shutil.copytree(
            source, place / name, copy_function=_link, symlinks=True, ignore=shutil.ignore_patterns("test", "idlelib")
        )
    python = str(place / "python/bin" / Path(system).name)
    path = {"PYTHONPATH": os.pathsep.join((str(place / "sources"), str(place / "packages")))}
    assert _works(user, python, path), "no Python here can be read by an ordinary user"
    return python, path


def _works(user: OrdinaryUser, python: str, more: Mapping[str, str]) -> bool:
    try:
        environment = user.environment | dict(more)
        done = subprocess.run([python, "-c", _ASKED], env=environment, capture_output=True, cwd="/", **user.become)
    except OSError:
        return False
    return done.returncode == 0


def _link(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy2(source, target)
