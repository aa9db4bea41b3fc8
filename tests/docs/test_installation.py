"""The README's lines for a lasting installation work, and an extension that cannot be compiled never keeps anybody from one."""

import json
import os
import re
import shlex
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from backstay.runtime import native
from tests.support.harness.sandbox import REAL_HOME

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()
TOOLS = {"pipx install": "clone", "uv tool install": "address", "pip install": "wheel"}
"""The README installs with each from `.`, and says what else can stand there."""


def run(command: list[str], directory: Path, environment: dict[str, str]) -> str:
    done = subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A fresh clone of what is committed."""
    if not (ROOT / ".git").exists():
        pytest.skip("this tree is no clone: it came as an archive")
    run(["git", "clone", "--quiet", "--shared", str(ROOT), str(tmp_path / "clone")], tmp_path, os.environ | REAL_HOME)
    return tmp_path / "clone"


@pytest.mark.parametrize("tool", list(TOOLS), ids=lambda tool: tool.split()[0])
def test_a_line_of_the_readme_installs_backstay(tool: str, clone: Path, tmp_path: Path) -> None:
    place = TOOLS[tool]
    assert re.search(rf"(?<!\w){tool} \.(?!\w)", README), f"the README installs with `{tool} .`"
    assert "`git+`" in README
    programs, installed = tmp_path / "programs", tmp_path / "installed"
    programs.mkdir()
    (programs / "pipx").write_text('#!/bin/sh\nexec uv tool run pipx "$@"\n')
    (programs / "pipx").chmod(0o755)
    environment = os.environ | {
        "PATH": os.pathsep.join([str(programs), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "UV_TOOL_DIR": str(tmp_path / "tools"),
        "UV_TOOL_BIN_DIR": str(installed),
        "PIPX_HOME": str(tmp_path / "pipx"),
        "PIPX_BIN_DIR": str(installed),
        **REAL_HOME,
    }
    source = {"clone": ".", "address": f"git+file://{clone}", "wheel": str(tmp_path / "dist")}[place]
    if place == "wheel":
        build = [sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", source, str(clone)]
        run(build, clone, environment)
        (wheel,) = Path(source).iterdir()
        source = str(wheel)
    if tool == "pip install":
        run(["uv", "venv", "--quiet", "--seed", "--python", sys.executable, str(tmp_path / "own")], clone, environment)
        environment["PATH"] = os.pathsep.join([str(tmp_path / "own" / "bin"), environment["PATH"]])
        installed = tmp_path / "own" / "bin"
    run([*shlex.split(tool), source], clone, environment)
    answer = json.loads(run([str(installed / "backstay"), "version", "-o", "json"], tmp_path, environment))
    assert answer["implementation"] == native.IMPLEMENTATION
    if tool == "pip install":
        assert ".SH backstay run\n" in (installed.parent / "share/man/man1/backstay.1").read_text()


@pytest.mark.parametrize(
    ("cargo", "reason"),
    [
        (None, "cargo was not there when this backstay was installed"),
        (
            "echo 'error: no room'; exit 101",
            "cargo could not compile it when this backstay was installed: error: no room",
        ),
        (
            "echo 'error: rustc 1.95.0 is not supported by:'; echo '  backstay-native requires rustc 1.100'; exit 101",
            "cargo could not compile it when this backstay was installed: "
            "error: rustc 1.95.0 is not supported by: backstay-native requires rustc 1.100",
        ),
        ("exit 0", "cargo made no library that Python could load"),
    ],
    ids=["absent", "failing", "too-old", "silent"],
)
def test_a_build_without_the_extension_gives_a_whole_package_that_says_why(
    cargo: str | None, reason: str, clone: Path, tmp_path: Path
) -> None:
    programs = tmp_path / "programs"
    programs.mkdir()
    if cargo is not None:
        (programs / "cargo").write_text(f"#!/bin/sh\n{cargo}\n")
        (programs / "cargo").chmod(0o755)
    environment = os.environ | {"PATH": str(programs)}
    build = [sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", str(tmp_path / "dist")]
    run([*build, str(clone)], clone, environment)
    (wheel,) = (tmp_path / "dist").iterdir()
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as package:
        assert package.read("backstay/native_absent.txt").decode() == f"{reason}\n"
        assert not [name for name in package.namelist() if name.endswith(".so")]
        assert any(name.endswith("data/share/man/man1/backstay.1") for name in package.namelist())
