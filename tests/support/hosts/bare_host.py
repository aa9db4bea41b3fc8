"""A minimal Debian installation in a directory that simulates a new server. It is built with debootstrap, which
requires root.

    host = copied_host("bookworm", tmp_path)
    host.run("apt-get", "install", "-y", "/srv/backstay.deb")

Its processes share this machine's kernel and loopback interface, so they can reach the test's servers. Pristine
installations take a minute to build, so they are cached next to the test etcd binaries.
"""

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.harness.peers import NOT_FOUND
from tests.support.harness.sandbox import NO_SANDBOX
from tools.peers.sources import Unavailable, download_debian, unpack_debian
from tools.setup_environment import native_cache

_CACHE = native_cache().parent / "hosts"
"""The cache directory for Debian installations. It is resolved at import time because tests change the home directory."""
_ENVIRONMENT = {
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/srv",
    "DEBIAN_FRONTEND": "noninteractive",
    "LANG": "C.UTF-8",
}


@dataclass(frozen=True, slots=True)
class BareHost:
    """A Debian chroot at `root`, in which commands run as root with /srv as the working directory."""

    root: Path

    def run(self, *words: str, status: int = 0, **variables: str) -> str:
        """Run a command in the chroot, assert that it exits with `status` and return its standard output."""
        command = ["chroot", str(self.root), "sh", "-c", 'cd /srv && exec "$@"', "sh", *words]
        done = subprocess.run(
            command, env=NO_SANDBOX | _ENVIRONMENT | variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == status, f"{' '.join(words)}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout


def copied_host(release: str, place: Path) -> BareHost:
    """Create a fresh copy of a minimal Debian installation in `place`, or skip the test if that is not possible."""
    if os.geteuid() != 0:
        pytest.skip(f"{NOT_FOUND}debootstrap and chroot need root")
    kept = _CACHE / release
    if not kept.exists():
        try:
            _bootstrap(release, kept)
        except (Unavailable, subprocess.CalledProcessError) as problem:
            pytest.skip(f"{NOT_FOUND}Debian {release}: {problem}")
    subprocess.run(["cp", "-a", str(kept), str(place / release)], check=True)
    return BareHost(place / release)


def _bootstrap(release: str, kept: Path) -> None:
    scratch = kept.with_name(f"{release}.part")
    shutil.rmtree(scratch, ignore_errors=True)
    (scratch / "packages").mkdir(parents=True)
    for package in download_debian(["debootstrap"], scratch / "packages"):
        unpack_debian(package, scratch / "tool")
    tool = scratch / "tool/usr"
    command = [tool / "sbin/debootstrap", "--variant=minbase", release, scratch / "root", _mirror()]
    environment = os.environ | {"DEBOOTSTRAP_DIR": str(tool / "share/debootstrap")}
    # Use private namespaces so that killing debootstrap does not leave its /proc mount or child processes behind.
    private = ["unshare", "--mount-proc", "--pid", "--kill-child"]
    subprocess.run([*private, *command], env=environment, check=True, capture_output=True)
    (scratch / "root").rename(kept)
    shutil.rmtree(scratch)


def _mirror() -> str:
    """Return the URL of the apt mirror that this machine uses."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages"]
    addresses = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    if not addresses:
        raise Unavailable("apt has no package lists: run `apt-get update`")
    return addresses[0]
