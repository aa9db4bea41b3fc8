"""Each file of a release, installed where people use it: `make test-release`, after `make release`.

Linux machines are bare Debians in a directory: 12 for the .deb, and 11, whose C library is older and which has no Python, for the
.rpm and the archive. They have no running systemd and no container engine.
"""

import os
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from tests.release.proof import Release, saves_verifies_and_restores
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.harness.peers import NOT_FOUND
from tests.support.harness.sandbox import NO_SANDBOX, REAL_HOME
from tests.support.hosts.bare_host import copied_host
from tools.image.layout import unpack_layout
from tools.image.root import LIBRARIES, OWN_MACHINE, PYTHON
from tools.peers.sources import Unavailable, download_debian, unpack_debian
from tools.release.compilers import install_compilers
from tools.release.names import ROOT


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdProcess]:
    """A real etcd on this machine's loopback, with one key."""
    with EtcdProcess(peers.newest(), tmp_path_factory.mktemp("etcd") / "data") as process:
        process.etcdctl("put", "color", "blue")
        yield process


def test_the_first_lines_of_the_guide_on_a_bare_debian_12(release: Release, etcd: EtcdProcess, place: Path) -> None:
    host = copied_host("bookworm", place)
    guide = (ROOT / "docs/guide/install.md").read_text("utf-8")
    download, install, save = [line.strip() for line in guide.splitlines() if line.startswith("    ")][:3]
    package = release.file(f"backstay_{release.version}_DEBIAN.deb")
    assert download.startswith("curl -fLO https://") and install.startswith("sudo apt install ./")
    shutil.copy(package, host.root / "srv")
    host.run("apt-get", "install", "-y", f"./{package.name}", "systemd")
    variables = {"ETCDCTL_ENDPOINTS": etcd.endpoint}
    assert "Verified: " in host.run(*save.removeprefix("sudo ").split(), **variables)
    saves_verifies_and_restores(partial(host.run, "backstay"), host.root / "srv", etcd, release.version)
    assert host.run("kubectl-backstay", "counts", "saved.db")
    assert (host.root / "usr/share/man/man1/backstay-run.1.gz").is_file()
    units = "backstay@payments.service backstay@payments.timer"
    assert host.run("sh", "-c", f"systemd-analyze verify {units} 2>&1") == ""
    assert host.run("dpkg", "--verify", "backstay") == ""
    host.run("dpkg", "--purge", "backstay")
    assert not [*host.root.glob("usr/lib*/backstay")]


def test_the_rpm_on_a_host_with_an_older_c_library(release: Release, etcd: EtcdProcess, place: Path) -> None:
    host = copied_host("bullseye", place)
    with mock.patch.dict(os.environ, REAL_HOME):  # `make release` has installed them there
        compilers = install_compilers()
    rpm = [str(compilers / "bin/rpm"), "--root", str(host.root), "--dbpath", "/var/lib/rpm"]
    # The new database of rpm does not list the shell that the package requires.
    subprocess.run([*rpm, "--install", "--nodeps", release.file("*.MACHINE.rpm")], check=True)
    saves_verifies_and_restores(partial(host.run, "backstay"), host.root / "srv", etcd, release.version)
    subprocess.run([*rpm, "--verify", "--nodeps", "backstay"], check=True)
    subprocess.run([*rpm, "--erase", "backstay"], check=True)
    assert not [*host.root.glob("usr/lib*/backstay")]


def test_the_archive_on_a_host_with_an_older_c_library_and_no_python(
    release: Release, etcd: EtcdProcess, place: Path
) -> None:
    host = copied_host("bullseye", place)
    assert not list((host.root / "usr/bin").glob("python*"))
    with tarfile.open(release.file("backstay-*-linux-DEBIAN.tar.gz")) as packed:
        packed.extractall(host.root / "opt", filter="tar")
    (program,) = (host.root / "opt").glob("backstay-*/backstay")
    backstay = partial(host.run, f"/{program.relative_to(host.root)}")
    saves_verifies_and_restores(backstay, host.root / "srv", etcd, release.version)


@pytest.mark.parametrize("tool", ["pip", "pipx", "uv"])
def test_the_wheel(tool: str, release: Release, etcd: EtcdProcess, place: Path) -> None:
    wheel, programs = str(release.file("*_MACHINE.whl")), place / "bin"
    uv = [sys.executable, "-m", "uv"]
    install = {
        "pip": [str(place / "bin/python"), "-m", "pip", "--quiet", "install", wheel],
        "pipx": [*uv, "tool", "run", "pipx", "install", wheel],
        "uv": [*uv, "tool", "install", wheel],
    }
    environment = os.environ | {
        "HOME": str(place),
        "PIPX_HOME": str(place / "pipx"),
        "PIPX_BIN_DIR": str(programs),
        "UV_TOOL_DIR": str(place / "tools"),
        "UV_TOOL_BIN_DIR": str(programs),
    }
    if tool == "pip":
        subprocess.run([*uv, "venv", "--quiet", "--seed", "--python", sys.executable, str(place)], check=True)
    subprocess.run(install[tool], env=environment, check=True, capture_output=True)
    (place / "work").mkdir()

    def backstay(*words: str) -> str:
        command = [programs / "backstay", *words]
        return subprocess.run(command, cwd=place / "work", capture_output=True, text=True, check=True).stdout

    saves_verifies_and_restores(backstay, place / "work", etcd, release.version)


def test_the_files_of_the_image_as_its_own_user(release: Release, etcd: EtcdProcess, place: Path) -> None:
    with tarfile.open(release.file("*-image.tar")) as packed:
        packed.extractall(place / "layout")
    root = place / "root"
    config = unpack_layout(place / "layout", root)["config"]
    work = root / "tmp/work"
    work.mkdir()
    work.chmod(0o777)

    def backstay(*words: str) -> str:
        words = tuple(f"/tmp/work/{word}" if word in ("saved.db", "restored") else word for word in words)
        command = [
            str(shutil.which("chroot")),
            f"--userspec={config['User']}",
            str(root),
            *config["Entrypoint"],
            *words,
        ]
        environment = NO_SANDBOX | dict(each.split("=", 1) for each in config["Env"])
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    saves_verifies_and_restores(backstay, work, etcd, release.version)


def test_the_archive_for_arm64_in_an_emulator(release: Release, etcd: EtcdProcess, place: Path) -> None:
    machine = "aarch64"
    if machine == OWN_MACHINE:
        pytest.skip("this machine needs no emulator: the other tests run the same files")
    (place / "packages").mkdir()
    try:
        (package,) = download_debian(["qemu-user-static"], place / "packages")
    except Unavailable as problem:
        pytest.skip(f"{NOT_FOUND}{problem}")
    unpack_debian(package, place / "emulator")
    with tarfile.open(release.file("backstay-*-linux-arm64.tar.gz")) as packed:
        packed.extractall(place, filter="tar")
    (tree,) = place.glob("backstay-*-linux-arm64")
    libraries = ":".join(str(tree / each.format(machine)) for each in LIBRARIES)
    loader = [tree / "lib/ld-linux-aarch64.so.1", "--argv0", tree / "usr/bin/python", "--library-path", libraries]
    start = [place / "emulator/usr/bin/qemu-aarch64-static", *loader, tree / "usr/bin" / PYTHON, "-I"]

    def backstay(*words: str) -> str:
        command = [*start, tree / "usr/lib/backstay/start.py", *words]
        done = subprocess.run(command, cwd=place, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    saves_verifies_and_restores(backstay, place, etcd, release.version)


def test_the_commands_of_the_guide_verify_the_download(release: Release) -> None:
    guide = (ROOT / "docs/guide/install.md").read_text("utf-8").partition("## Verify a download")[2]
    add, verify = [line.strip() for line in guide.splitlines() if line.startswith("    ")][:2]
    subprocess.run(add, shell=True, cwd=release.directory, check=True, capture_output=True)
    if not (release.directory / "SHA256SUMS.sig").exists():
        pytest.skip("this release is not signed")
    subprocess.run(verify, shell=True, cwd=release.directory, check=True, capture_output=True)
    other = verify.replace("< SHA256SUMS", "< CHANGES.md")
    assert subprocess.run(other, shell=True, cwd=release.directory, check=False, capture_output=True).returncode != 0
