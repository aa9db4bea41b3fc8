"""The files of the image: Python and what it links, the locked dependencies, backstay's wheel. No shell, no apt, no dpkg.

    base/       Python, Debian's C library, the certificates of public authorities     changes with their security fixes
    backstay/   /usr/lib/python3/dist-packages and /usr/bin/backstay                   changes with every release

Packages are unpacked one by one: a bootstrapped Debian would bring the shell that the image must not have. Everything is
compiled ahead, because the container's root is read-only and a CronJob starts it every minute; the compiled files do not
depend on times, so the same input gives the same bytes.
"""

import json
import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path

from tools.image.python import PYTHON, VERSION, add_python
from tools.peers.sources import download_debian, unpack_debian

ROOT = Path(__file__).resolve().parent.parent.parent
PACKAGES = (
    "base-files",
    "ca-certificates",
    "gcc-12-base",  # the license of GCC's libraries
    "libc6",
    # With SELinux, conda-forge's libffi needs a temporary file, so `import ctypes` fails on a full disk. Debian's uses memory.
    # LIBFFI_TMPDIR is not enough here: containers and hardened hosts mount /dev/shm with `noexec`.
    "libffi8",
    "libgcc-s1",
    "libstdc++6",
    "tzdata",
)
"""What Python and the wheels need of Debian; a test asks the image's own linker whether anything is missing."""
BASE_LAYER = "Python, the C library and certificates"
SITE = Path("usr/lib/python3/dist-packages")
"""It stays the same with every Python, so a package that somebody has added for SFTP survives an upgrade."""
PROGRAM = Path("usr/bin/backstay")
LIBRARIES = ("lib/{}-linux-gnu", "usr/lib/{}-linux-gnu")
OWN_MACHINE = os.uname().machine
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
"""Debian's and the registries' words for what the kernel calls a machine."""
_UNWANTED = (
    "usr/share/man", "usr/share/lintian", "usr/share/locale", "usr/share/bug", "usr/share/pixmaps",
    "usr/share/base-files", "usr/share/applications", "usr/share/binfmts", "usr/share/info", "usr/sbin", "etc/update-motd.d",
    "etc/motd", "etc/issue", "etc/issue.net", "usr/share/zoneinfo/right", "usr/share/zoneinfo/posix",
    "etc/ca-certificates", "etc/cron.d", "etc/default",
)  # fmt: skip
_AWS_SERVICES = ("s3", "kms", "sts", "sso", "sso-oidc", "signin")
"""botocore describes hundreds of services, but backstay uses only S3, KMS and those that issue credentials."""
_SHELLS = ("sh", "dash", "bash", "ash", "busybox", "zsh")
_START = f"""#!/usr/bin/{PYTHON} -I
import sys

from backstay.__main__ import main

sys.exit(main())
"""
_PASSWORD_FILE = "root:x:0:0:root:/root:/nonexistent\nbackstay:x:65532:65532:backstay:/nonexistent:/nonexistent\n"
_GROUP_FILE = "root:x:0:\nbackstay:x:65532:\n"


class ImageFailed(Exception):
    """The files cannot be made; the message says why."""


def make_base(root: Path, scratch: Path, *, machine: str = OWN_MACHINE, compiler: Path | None = None) -> None:
    """The lower layer. For another `machine` than this one, `compiler` is a lower layer whose Python runs here."""
    versions = {}
    architecture = "" if machine == OWN_MACHINE else ARCHITECTURES[machine]
    for archive in download_debian(list(PACKAGES), scratch, architecture=architecture):
        unpack_debian(archive, root)
        name, version, _ = archive.name.split("_")
        versions[name] = version.replace("%3a", ":")
    for path in _UNWANTED:
        _remove(root / path)
    for document in (root / "usr/share/doc").rglob("*"):
        if document.name != "copyright" and not document.is_dir():
            document.unlink()
    for name in ("dev", "proc", "run", "sys", "tmp", "root"):
        (root / name).mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)
    (root / "etc/passwd").write_text(_PASSWORD_FILE)
    (root / "etc/group").write_text(_GROUP_FILE)
    authorities = sorted((root / "usr/share/ca-certificates/mozilla").glob("*.crt"))
    bundle = root / "etc/ssl/certs/ca-certificates.crt"
    bundle.parent.mkdir(parents=True, exist_ok=True)
    bundle.write_text("".join(path.read_text().rstrip("\n") + "\n" for path in authorities))
    (root / "usr/ssl").mkdir()  # Python's OpenSSL looks for the CAs here
    (root / "usr/ssl/cert.pem").symlink_to(os.path.relpath(bundle, root / "usr/ssl"))
    _remove(root / "usr/share/ca-certificates")
    listed = root / "usr/share/backstay/debian.json"
    listed.parent.mkdir(parents=True)
    listed.write_text(json.dumps(versions, indent=1, sort_keys=True) + "\n")
    add_python(root, scratch, machine)
    site_packages = root / "usr/lib" / PYTHON / "site-packages"
    site_packages.mkdir()
    (site_packages / "backstay.pth").write_text(os.path.relpath(root / SITE, site_packages) + "\n")
    compile_all(root, Path("usr/lib") / PYTHON, compiler or root)
    refuse_shells(root)


def make_backstay(root: Path, base: Path, wheel: Path, *, machine: str = OWN_MACHINE) -> None:
    """The upper layer: dependencies as they are locked, and `wheel`. The Python in `base` compiles them."""
    site = root / SITE
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", "install", "--no-compile"]
    pip += ["--target", str(site), "--no-deps"]
    wanted = ["--implementation", "cp", "--python-version", VERSION]
    wanted += ["--abi", f"cp{VERSION.replace('.', '')}", "--abi", "abi3", "--abi", "none"]
    wanted += ["--only-binary", ":all:", "--platform", "any"]
    for platform in ("manylinux2014", *(f"manylinux_2_{each}" for each in range(17, 37))):  # 2.36 is Debian 12's
        wanted += ["--platform", f"{platform}_{machine}"]
    run([*pip, *wanted, "--require-hashes", "-r", str(ROOT / "requirements" / "base.lock")])
    run([*pip, *wanted, "--upgrade", str(wheel)])
    _remove(site / "bin")
    for service in (site / "botocore/data").iterdir():
        if service.is_dir() and service.name not in _AWS_SERVICES:
            _remove(service)
    _remove(site / "share")  # man pages, and there is no man
    for path in site.glob("*.dist-info"):
        # They say when and from where pip installed, which is different every time.
        for name in ("direct_url.json", "RECORD", "INSTALLER", "REQUESTED"):
            (path / name).unlink(missing_ok=True)
    program = root / PROGRAM
    program.parent.mkdir(parents=True)
    program.write_text(_START)
    program.chmod(0o755)
    compile_all(root, SITE, base)


def compile_all(root: Path, directory: Path, base: Path) -> None:
    """Compile everything below `directory` with the image's own Python, which this machine need not have."""
    for path in sorted((root / directory).rglob("__pycache__")):
        shutil.rmtree(path)
    command = [*own_python(base), "-I", "-S", "-B", "-m", "compileall", "-q", "-f", "-s", str(root), "-p", "/"]
    run([*command, "--invalidation-mode", "unchecked-hash", str(root / directory)], own_environment(base))


def own_python(base: Path) -> list[str]:
    """How the Python of the image is started from outside, without becoming root."""
    (loader,) = [*base.glob("lib64/ld-linux-*.so.*"), *base.glob("lib/ld-linux-*.so.*")][:1]
    libraries = ":".join(str(base / each.format(OWN_MACHINE)) for each in LIBRARIES)
    return [str(loader), "--library-path", libraries, str(base / "usr/bin" / PYTHON)]


def own_environment(base: Path) -> dict[str, str]:
    """The environment for it: -I alone would still look for the machine's own library."""
    return {"PYTHONHOME": str(base / "usr"), "PYTHONHASHSEED": "0", "LANG": "C.UTF-8"}


def refuse_shells(root: Path) -> None:
    """Raise `ImageFailed` if anything that is a shell has come with a package."""
    found = [path for path in root.rglob("*") if path.name in _SHELLS and path.is_file() and _is_program(path)]
    if found:
        raise ImageFailed(f"a shell is in the image: {found[0].relative_to(root)}")


def run(command: list[str], environment: dict[str, str] | None = None) -> None:
    """Run one step to its end."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env=environment,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        raise ImageFailed(f"`{Path(command[0]).name}` ended with {done.returncode}: {done.stdout[-1500:]}")


def _is_program(path: Path) -> bool:
    return bool(path.stat().st_mode & stat.S_IXUSR)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
