"""The version and the addresses of a release, and the files that name them: `make version VERSION=0.3.0`.

    pyproject.toml                      the version; [tool.backstay.release] has the addresses, which a fork replaces by its own:
                                        make version VERSION=0.3.0 DOWNLOADS=https://... IMAGE=registry.../backstay MANUAL=https://...
    src/backstay/__init__.py            the version
    deploy/chart/Chart.yaml             the version, which is also the tag of the chart's image
    README.md, docs/guide/              commands that build, download and install a file
    prometheus-rules.yaml               the address of the manual, in the `runbook_url` of each alert
    CHANGELOG.md                        the section "Unreleased" gets the version and the date

`make release` does the same in its copy of the commit, so a commit that names no version yet can be released too.
"""

import argparse
import re
import sys
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
PAGES = ("README.md", "docs/guide/install.md", "docs/guide/helm.md", "docs/guide/fleet.md")
CHANGES = "CHANGELOG.md"
RULES = "src/backstay/backups/deploy/files/prometheus-rules.yaml"
VERSION = re.compile(r"\d+\.\d+\.\d+")
_MANUAL = re.compile(r"https://[\w.~%:/-]+")
_UNRELEASED = re.compile(r"^## (?:Unreleased|\S+ \(not released yet\))$", re.MULTILINE)
_SOURCES = {
    "pyproject.toml": '\nversion = "{}"\n',
    "src/backstay/__init__.py": '\n__version__ = "{}"\n',
    "deploy/chart/Chart.yaml": "\nversion: {0}\nappVersion: {0}\n",
}


class NamesFailed(Exception):
    """The version or an address cannot be used; the message says why."""


@dataclass(frozen=True, slots=True)
class Names:
    """`downloads` is where the files of a version are; it contains `{version}`. `image` is the image without its tag.

    `manual` is the address of the site that `make docs` builds.
    """

    version: str
    downloads: str
    image: str
    manual: str

    @property
    def address(self) -> str:
        """The directory of this version's files."""
        return self.downloads.replace("{version}", self.version)


def read_names(tree: Path) -> Names:
    """The present names in the files of `tree`."""
    document = tomllib.loads((tree / "pyproject.toml").read_text("utf-8"))
    release = document["tool"]["backstay"]["release"]
    return Names(document["project"]["version"], release["downloads"], release["image"], release["manual"])


def chosen_names(tree: Path, options: argparse.Namespace) -> Names:
    """The names of `tree` with what the options replace. Raises `NamesFailed`."""
    if not VERSION.fullmatch(options.version):
        raise NamesFailed(f"VERSION must be three numbers such as 0.3.0, not {options.version!r}")
    names = replace(read_names(tree), version=options.version)
    if options.downloads:
        names = replace(names, downloads=options.downloads.rstrip("/"))
    if "{version}" not in names.downloads or not names.downloads.startswith("https://"):
        raise NamesFailed("DOWNLOADS must begin with https:// and contain {version}")
    if options.image:
        names = replace(names, image=options.image)
    if ":" in names.image.rpartition("/")[2]:
        raise NamesFailed("IMAGE must not have a tag: the version is the tag")
    if options.manual:
        names = replace(names, manual=options.manual.rstrip("/"))
    if not _MANUAL.fullmatch(names.manual):
        raise NamesFailed("MANUAL must be an https:// URL without a query, a fragment or placeholders")
    return names


def write_names(tree: Path, new: Names, day: str) -> None:
    """Let every file of `tree` name the new version and addresses. `day` is the date in the changelog."""
    old = read_names(tree)
    for name, line in _SOURCES.items():
        _replace(tree / name, line.format(old.version), line.format(new.version))
    _replace(tree / "pyproject.toml", f'"{old.downloads}"', f'"{new.downloads}"')
    _replace(tree / "pyproject.toml", f'"{old.image}"', f'"{new.image}"')
    _replace(tree / "pyproject.toml", f'manual = "{old.manual}"', f'manual = "{new.manual}"')
    rules = (tree / RULES).read_text("utf-8")
    (tree / RULES).write_text(rules.replace(f"runbook_url: {old.manual}/", f"runbook_url: {new.manual}/"), "utf-8")
    alone = re.compile(rf"(?<![\d.]){re.escape(old.version)}(?!\.?\d)")
    for name in PAGES:
        text = (tree / name).read_text("utf-8")
        text = text.replace(old.address, new.address).replace(old.image, new.image)
        (tree / name).write_text(alone.sub(new.version, text), "utf-8")
    changes = (tree / CHANGES).read_text("utf-8")
    if f"\n## {new.version} " not in _UNRELEASED.sub("", changes):
        heading = f"## {new.version} ({day})"
        if not _UNRELEASED.search(changes):
            changes = changes.replace("\n## ", f"\n{heading}\n\n## ", 1)
        (tree / CHANGES).write_text(_UNRELEASED.sub(heading, changes, count=1), "utf-8")


def changes_of(tree: Path, version: str) -> str:
    """The section of a version in the changelog, without its heading."""
    sections = re.split(r"^## (.+)\n", (tree / CHANGES).read_text("utf-8"), flags=re.MULTILINE)
    for heading, text in zip(sections[1::2], sections[2::2], strict=True):
        if heading.split(" ")[0] == version:
            return text.strip("\n") + "\n"
    raise NamesFailed(f"{CHANGES} has no section for {version}")


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options that choose names. make passes an empty text for a variable that is not set."""
    parser.add_argument("version", help="three numbers: 0.3.0")
    parser.add_argument("--downloads", default="", help="where the files will be: https://.../{version}")
    parser.add_argument("--image", default="", help="the image in its registry, without a tag")
    parser.add_argument("--manual", default="", help="the URL at which the manual is published")


def _replace(path: Path, old: str, new: str) -> None:
    text = path.read_text("utf-8")
    if text.count(old) != 1:
        raise NamesFailed(f"{path.name} must contain {old.strip()!r} exactly once")
    path.write_text(text.replace(old, new), "utf-8")


def main(arguments: Sequence[str]) -> int:
    """`make version`; returns the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.release.names", description="Name the next version.")
    add_options(parser)
    try:
        names = chosen_names(ROOT, parser.parse_args(arguments))
        write_names(ROOT, names, datetime.now(UTC).date().isoformat())
    except NamesFailed as problem:
        sys.stderr.write(f"version: {problem}\n")
        return 1
    sys.stdout.write(f"version: every file names {names.version}. Next: commit it, and `make release`\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
