"""The manual stays whole: no broken link, and no page that the index forgets."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = sorted((*ROOT.glob("*.md"), ROOT / "tests/README.md", *DOCS.rglob("*.md")))
MOST_TERMS = 15
_FENCED = re.compile(r"^ *```.*?^ *```", re.DOTALL | re.MULTILINE)


def prose(page: Path) -> str:
    return _FENCED.sub("", page.read_text())


def links(page: Path) -> list[tuple[Path, str]]:
    """The file and the anchor of each link to this project."""
    found = re.findall(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)", re.sub(r"`[^`\n]*`", "", prose(page)))
    return [((page.parent / target).resolve() if target else page, anchor) for target, anchor in found]


def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the headings."""
    headings = re.findall(r"^#+ (.+)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_to_a_file_and_to_its_heading(page: Path) -> None:
    for target, anchor in links(page):
        assert target.exists()
        assert not anchor or anchor in anchors(target), f"{target.name} has no heading for #{anchor}"


def test_the_index_lists_every_page_or_its_folder() -> None:
    listed = {DOCS / "README.md", *(target for target, _ in links(DOCS / "README.md"))}
    assert [page for page in DOCS.rglob("*.md") if not {page, page.parent} & listed] == []


def test_every_page_that_the_program_names_exists() -> None:
    sources = (path.read_text() for path in (ROOT / "src").rglob("*.py"))
    named = {name for text in sources for name in re.findall(r"\bdocs/[\w/-]+\.md\b", text)}
    assert len(named) > 5
    assert [name for name in sorted(named) if not (ROOT / name).is_file()] == []


def test_the_glossary_is_short() -> None:
    terms = re.findall(r"^\| \*\*", prose(DOCS / "reference/glossary.md"), re.MULTILINE)
    assert 0 < len(terms) <= MOST_TERMS
