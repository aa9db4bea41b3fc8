"""`make release VERSION=0.3.0`: every file of a version, into build/release/VERSION, from the commit that is checked out.

    make release VERSION=0.3.0 KEY=~/.ssh/release           signed; KEY may be the .pub of a key that ssh-agent holds
    make release VERSION=0.3.0 DOWNLOADS=https://.../{version} IMAGE=registry.../backstay MANUAL=https://...

A copy of the commit is built, by its own tools. So other commits, changed files and the place of the checkout make no difference.
"""

import argparse
import io
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from tools.release.names import ROOT, Names, NamesFailed, add_options, chosen_names, read_names, write_names
from tools.release.sums import SIGNERS, SUMS, NotSigned, sign, write_sums

UNSIGNED = f"""\
release: NOT SIGNED. {SUMS} shows damage, but not whether somebody has replaced the files. KEY=FILE signs with a key of OpenSSH.
"""


class ReleaseFailed(Exception):
    """The release cannot be built; the message says why."""


def main(arguments: Sequence[str]) -> int:
    """Build, add up and sign; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.release", description="Build every file of a version.")
    add_options(parser)
    parser.add_argument("--key", default="", help="a key of OpenSSH that signs the checksums")
    parser.add_argument("--output", type=Path, default=ROOT / "build" / "release", help="the parent of VERSION/")
    options = parser.parse_args(arguments)
    target = options.output.resolve() / options.version
    os.umask(0o022)  # decides about the modes of the packed files
    try:
        names = chosen_names(ROOT, options)
        with tempfile.TemporaryDirectory(prefix="backstay-release-") as scratch:
            source, built = Path(scratch) / "source", Path(scratch) / "built"
            build(source, built, names)
            write_sums(built)
            if options.key:
                sign(built, Path(options.key).expanduser())
            shutil.rmtree(target, ignore_errors=True)
            shutil.copytree(built, target)
    except (ReleaseFailed, NamesFailed, NotSigned) as problem:
        sys.stderr.write(f"release: {problem}\n")
        return 1
    for path in sorted(target.iterdir()):
        sys.stdout.write(f"release: {path.stat().st_size / 1e6:7.1f} MB  {path.name}\n")
    sys.stdout.write(f"release: all in {target}; `make test-release` installs them\n")
    sys.stdout.write(UNSIGNED if not options.key else f"release: signed; {SIGNERS} has the public key\n")
    if read_names(ROOT) != names:
        sys.stdout.write(
            "release: the checkout names another version or address: `make version` writes these into it\n"
        )
    return 0


def build(source: Path, built: Path, names: Names) -> None:
    """Copy the commit to `source`, let it name the release, and build that into `built`."""
    if git("status", "--porcelain", "--untracked-files=no"):
        raise ReleaseFailed("a release is built from a commit, and files have changed since: commit them first")
    seconds = int(git("log", "-1", "--format=%ct"))
    with tarfile.open(fileobj=io.BytesIO(git("archive", "--format=tar", "HEAD"))) as archive:
        archive.extractall(source)
    write_names(source, names, datetime.fromtimestamp(seconds, UTC).date().isoformat())
    environment = os.environ | {
        "SOURCE_DATE_EPOCH": str(seconds),
        "PYTHONPATH": f"{source / 'src'}{os.pathsep}{source}",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    command = [sys.executable, "-m", "tools.release.build", str(built)]
    if subprocess.run(command, cwd=source, env=environment, check=False).returncode != 0:
        raise ReleaseFailed("the build failed; its words are above")


def git(*words: str) -> bytes:
    """The output of a git command in the checkout."""
    done = subprocess.run(["git", *words], cwd=ROOT, capture_output=True, check=False)
    if done.returncode != 0:
        raise ReleaseFailed(f"`git {words[0]}` failed: {done.stderr.decode(errors='replace').strip()}")
    return done.stdout


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
