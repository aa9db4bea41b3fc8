"""Write `requirements/*.lock` from `pyproject.toml`: `make lock`. Needs the registry; run when a dependency changes.

The locks hold for every platform that we promise, and name no registry: whoever installs uses their own.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
HEADER = "# Made by `make lock` from pyproject.toml: do not edit.{purpose}\n"
COMMON = (
    "--universal",
    "--python-version=3.15",
    "--generate-hashes",
    "--no-emit-index-url",
    "--no-annotate",
    "--no-header",
    "--no-config",
    "--quiet",
)
LOCKS: dict[str, tuple[str, tuple[str, ...]]] = {
    "base.lock": (" What users get.", ("pyproject.toml",)),
    "sftp.lock": (
        " base.lock and what the `sftp` extra needs.",
        ("pyproject.toml", "--extra=sftp", "--constraint=requirements/base.lock"),
    ),
    "dev.lock": (
        " base.lock and what the checks need.",
        ("pyproject.toml", "--group=dev", "--constraint=requirements/base.lock"),
    ),
    "docs.lock": (" What `make docs` needs: in an environment of its own.", ("--group=pyproject.toml:docs",)),
    "foreign-clients.lock": (
        " Clients that others wrote, for tests: in an environment of their own.",
        ("--group=pyproject.toml:foreign-clients",),
    ),
    "patroni.lock": (" Patroni, for tests: in an environment of its own.", ("--group=pyproject.toml:patroni",)),
    "ansible.lock": (" ansible-core, for tests: in an environment of its own.", ("--group=pyproject.toml:ansible",)),
}


def main(arguments: list[str]) -> int:
    """Write all locks; `--upgrade` as only argument takes newer releases than the present locks hold."""
    upgrade = ["--upgrade"] if arguments == ["--upgrade"] else []
    # A find-links directory of the machine would end up in the locks.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("UV_FIND", "PIP_FIND"))}
    for name, (purpose, options) in LOCKS.items():
        target = ROOT / "requirements" / name
        command = [sys.executable, "-m", "uv", "pip", "compile", *COMMON, *options, *upgrade]
        done = subprocess.run(
            [*command, f"--output-file={target.relative_to(ROOT)}"],
            cwd=ROOT,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            check=False,
        )
        if done.returncode != 0:
            sys.stderr.write(f"lock: uv could not write requirements/{name}; its words are above\n")
            return 1
        target.write_text(HEADER.format(purpose=purpose) + target.read_text())
        sys.stdout.write(f"lock: requirements/{name} is written\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
