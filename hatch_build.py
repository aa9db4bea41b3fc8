"""hatchling's build hook: adds the man pages, and compiles `native/` into the package as `backstay._native`, where cargo is there.

Whatever goes wrong is a note, never a failed installation: without the extension everything runs on the Python twins.
The package then says why in `native_absent.txt`, which `backstay.runtime.native` reads. `BACKSTAY_NATIVE=0` leaves it out.

An editable installation gets the files into the source tree, where git ignores them. With `BACKSTAY_NATIVE_CACHE=DIRECTORY`
several trees share what was compiled: other people's crates, and the library itself where the sources are the same.
Cargo's own variable `CARGO_BUILD_TARGET` makes the wheel of another machine.
`BACKSTAY_CARGO_OPTIONS` adds options to `cargo build`.
"""

import fcntl
import hashlib
import os
import re
import runpy
import shutil
import subprocess
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

EXTENSION = "_native.abi3.so"
ABSENT = "native_absent.txt"
TAG = "cp315-abi3"
CACHE = "BACKSTAY_NATIVE_CACHE"
TARGET = "CARGO_BUILD_TARGET"
OPTIONS = "BACKSTAY_CARGO_OPTIONS"
OLDEST_GLIBC = 17
"""The oldest release, 2.17, that every installer knows."""
KEPT = 20
"""How many libraries a shared cache keeps."""


class NativeExtension(BuildHookInterface[Any]):
    """Adds the pages and one of the two files to a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Called before a wheel (`version` is standard or editable) or an sdist is put together."""
        if self.target_name != "wheel":
            return
        root = Path(self.root)
        if version != "editable":
            write_page = runpy.run_path(str(root / "tools" / "manpages.py"))["write_single_page"]
            page = write_page(root / "build" / "man")
            build_data["shared_data"][str(page)] = f"share/man/man1/{page.name}"
        output = root / "build" / "native"
        output.mkdir(parents=True, exist_ok=True)
        try:
            made = compile_extension(root / "native", output)
        except (CannotCompile, OSError) as reason:
            self.app.display_warning(f"without the Rust extension, everything runs in Python: {reason}")
            made = output / ABSENT
            made.write_text(f"{reason}\n")
        name = EXTENSION if made.name != ABSENT else ABSENT
        if version == "editable":
            place(made, root / "src" / "backstay", name)
            return
        build_data["force_include"][str(made)] = f"backstay/{name}"
        if name == EXTENSION:
            build_data["pure_python"] = False
            build_data["tag"] = f"{TAG}-{platform_tag(made)}"
        if (licenses := root / "native" / "licenses.txt").is_file():  # `make release` writes them
            build_data["extra_metadata"][str(licenses)] = licenses.name


class CannotCompile(Exception):
    """There will be no extension; the message says why."""


def compile_extension(crate: Path, output: Path) -> Path:
    """The compiled library, from the shared cache or new below `output`."""
    if os.environ.get("BACKSTAY_NATIVE") == "0":
        raise CannotCompile("BACKSTAY_NATIVE=0 was set when this backstay was installed")
    if (cargo := shutil.which("cargo")) is None:
        raise CannotCompile("cargo was not there when this backstay was installed")
    if (cache := os.environ.get(CACHE)) is None:
        # This library may leave the machine: it names none of its directories, and is the same wherever it was made.
        home = os.environ.get("CARGO_HOME") or Path("~/.cargo").expanduser()
        flags = f"{os.environ.get('RUSTFLAGS', '')} --remap-path-prefix={home}=cargo"
        return run_cargo(cargo, crate, output, {"RUSTFLAGS": flags.strip()})
    finished = Path(cache) / f"{fingerprint(cargo, crate)}.so"
    finished.parent.mkdir(parents=True, exist_ok=True)
    with finished.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # whoever needs the same library waits for the one who makes it
        if not finished.is_file():
            with (finished.parent / "building.lock").open("w") as building:
                fcntl.flock(building, fcntl.LOCK_EX)
                # Cargo goes by times: of files older than another clone's last build it would give us that clone's library.
                (crate / "src" / "lib.rs").touch()
                library = run_cargo(cargo, crate, output, {"CARGO_BUILD_BUILD_DIR": str(Path(cache) / "cargo")})
                copy_in_one_step(library, finished)
            for old in sorted(finished.parent.glob("*.so"), key=lambda each: each.stat().st_mtime)[:-KEPT]:
                old.unlink(missing_ok=True)
                old.with_suffix(".lock").unlink(missing_ok=True)
    return finished


def run_cargo(cargo: str, crate: Path, output: Path, settings: dict[str, str] | None = None) -> Path:
    """Compile. Cargo's own words are shown by `pip -v`, its first error is the reason that users see."""
    command = [cargo, "build", "--release", "--locked", "--lib", "--target-dir", str(output)]
    command += os.environ.get(OPTIONS, "").split()
    try:
        done = subprocess.run(
            command,
            cwd=crate,
            env=os.environ | (settings or {}),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            check=False,
        )
    except OSError as problem:
        raise CannotCompile(f"cargo did not start when this backstay was installed: {problem.strerror}") from problem
    if done.returncode != 0:
        print(done.stdout)  # noqa: T201 - pip shows it with -v
        # A line that ends with a colon continues on the next one, which may state the required version of Rust.
        found = re.search(r"^error(?:.*:\n)?.*", done.stdout, re.MULTILINE)
        first = " ".join(found[0].split()) if found else "no reason given"
        raise CannotCompile(f"cargo could not compile it when this backstay was installed: {first}")
    for name in ("libbackstay_native.so", "libbackstay_native.dylib"):
        if (library := output / os.environ.get(TARGET, "") / "release" / name).is_file():
            return library
    raise CannotCompile("cargo made no library that Python could load")


def fingerprint(cargo: str, crate: Path) -> str:
    """One name for the compiler and every file that it reads: the same name, the same library."""
    compiler = subprocess.run([cargo, "-vV"], cwd=crate, capture_output=True, check=False).stdout
    digest = hashlib.sha256(compiler + f"{os.environ.get('RUSTFLAGS', '')}{os.environ.get(TARGET, '')}".encode())
    for path in sorted([*crate.glob("Cargo.*"), *crate.glob(".cargo/*"), *crate.glob("src/**/*.rs")]):
        digest.update(f"\n{path.relative_to(crate)} {path.stat().st_size}\n".encode() + path.read_bytes())
    return digest.hexdigest()[:32]


def copy_in_one_step(source: Path, target: Path) -> None:
    """For a process may have the old one loaded, or copy the new one at the same time."""
    temporary = target.with_name(f"{target.name}.{os.getpid()}.part")
    shutil.copyfile(source, temporary)
    temporary.replace(target)


def place(made: Path, package: Path, name: str) -> None:
    """Put one of the two files into the package and drop the other."""
    copy_in_one_step(made, package / name)
    (package / (ABSENT if name == EXTENSION else EXTENSION)).unlink(missing_ok=True)


def platform_tag(library: Path) -> str:
    """Where it runs: on Linux with glibc, every machine whose glibc has the newest symbol that the library asks for."""
    platform = sysconfig.get_platform()
    if target := os.environ.get(TARGET):
        platform = f"linux-{target.partition('-')[0]}"
    platform = re.sub(r"[-.]", "_", platform)
    versions = [int(each) for each in re.findall(rb"GLIBC_2\.(\d+)", library.read_bytes())]
    return re.sub("^linux", f"manylinux_2_{max(OLDEST_GLIBC, *versions)}", platform) if versions else platform
