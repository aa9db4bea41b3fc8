"""MkDocs hooks that turn the manual, which is written for a git host, into a site: `make docs`.

The README becomes the home page, and the other pages beside it join the manual. A folder that the index links to gets a list of
its pages. The navigation follows the index, docs/README.md.
"""

import os
import re
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
MOVED = {
    ROOT / "README.md": "index.md",
    INDEX: "contents.md",
    ROOT / "CHANGELOG.md": "changelog.md",
    ROOT / "SECURITY.md": "security.md",
    ROOT / "CONTRIBUTING.md": "contributing.md",
    ROOT / "tests/README.md": "tests.md",
    ROOT / "bench/README.md": "benchmarks.md",
    ROOT / "bench/results.md": "benchmark-results.md",
}
"""The pages that have another path in the site."""

_LINK = re.compile(r"\[(?P<text>[^][]+)\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)")
_CODE_OR_LINK = re.compile(rf"(?s:```.*?```)|`[^`\n]*`|{_LINK.pattern}")


def on_config(config: Any) -> None:
    """Make a tab of each section of the index."""
    _, *sections = re.split(r"^## ", INDEX.read_text("utf-8"), flags=re.MULTILINE)
    config.nav = [{"Start": ["index.md", "contents.md", "changelog.md", "security.md"]}]
    config.nav += [{section.partition("\n")[0]: _entries(section)} for section in sections]


def on_files(files: Any, config: Any) -> None:
    """Add the pages that are not files below docs/."""
    files.remove(files.get_file_from_path(INDEX.name))
    for source, name in MOVED.items():
        files.append(File.generated(config, name, content=source.read_text("utf-8")))
    for link in _LINK.finditer(INDEX.read_text("utf-8")):
        if (folder := DOCS / link["path"]).is_dir():
            pages = (f"* [{_title(page)}]({page.name})" for page in sorted(folder.glob("*.md")))
            content = "\n".join([f"# {_label(link)}", "", *pages])
            files.append(File.generated(config, _site_path(folder), content=content))


def on_page_markdown(markdown: str, page: Any, **_: Any) -> str:
    """Let the links lead to the paths in the site. A link to source code becomes its text."""
    name = page.file.src_uri
    source = next((path for path, moved in MOVED.items() if moved == name), DOCS / name)

    def relink(link: re.Match[str]) -> str:
        if link["path"] is None:
            return link[0]
        target = (source.parent / link["path"]).resolve()
        if target not in MOVED and not target.is_relative_to(DOCS):
            return link["text"] if target.exists() else link[0]
        return f"[{link['text']}]({os.path.relpath(_site_path(target), Path(name).parent)}{link['anchor'] or ''})"

    return _CODE_OR_LINK.sub(relink, markdown)


def _entries(section: str) -> list[dict[str, object]]:
    """The pages of a section. A row of its table that begins with a subject becomes a group."""
    entries: list[dict[str, object]] = []
    for subject, rest in re.findall(r"^\| (.+?) \|(.*)", section, flags=re.MULTILINE):
        pages = [_entry(link) for link in _LINK.finditer(subject + rest)]
        entries += [{subject.capitalize(): pages}] if _LINK.search(rest) else pages
    return entries


def _entry(link: re.Match[str]) -> dict[str, object]:
    target = (DOCS / link["path"]).resolve()
    if target.is_dir():
        return {_label(link): [_site_path(path) for path in (target, *sorted(target.glob("*.md")))]}
    return {_label(link): _site_path(target)}


def _label(link: re.Match[str]) -> str:
    text = link["text"].replace("`", "")
    return text if text.startswith(("etcd", "backstay", "k3s")) else text[0].upper() + text[1:]


def _title(page: Path) -> str:
    return next(line[2:] for line in page.read_text("utf-8").splitlines() if line.startswith("# "))


def _site_path(path: Path) -> str:
    return MOVED.get(path) or str((path / "index.md" if path.is_dir() else path).relative_to(DOCS))
