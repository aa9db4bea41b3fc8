"""One command names a version everywhere, and a fork's own addresses with it."""

import argparse
import shutil
from pathlib import Path

import pytest

import backstay
from tools.release.names import (
    CHANGES,
    PAGES,
    ROOT,
    RULES,
    NamesFailed,
    changes_of,
    chosen_names,
    read_names,
    write_names,
)

NAMING = ("pyproject.toml", "src/backstay/__init__.py", "deploy/chart/Chart.yaml", CHANGES, RULES, *PAGES)


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """The files of this tree that name a version."""
    for name in NAMING:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / name, tmp_path / name)
    return tmp_path


def chosen(tree: Path, version: str, downloads: str = "", image: str = "", manual: str = "") -> None:
    names = chosen_names(tree, argparse.Namespace(version=version, downloads=downloads, image=image, manual=manual))
    write_names(tree, names, "2026-12-24")


def test_the_pages_name_the_files_of_the_present_version() -> None:
    names = read_names(ROOT)
    assert names.version == backstay.__version__
    text = (ROOT / "docs/guide/install.md").read_text("utf-8")
    assert names.address in text
    assert f"backstay_{names.version}_amd64.deb" in text


def test_the_readme_begins_with_what_works_in_a_clone() -> None:
    readme = (ROOT / "README.md").read_text("utf-8")
    commands = [line.split("#")[0].strip() for line in readme.splitlines() if line.startswith("    ")]
    assert commands[:4] == ["make demo", "pipx install . --python python3.15", "backstay demo", "make test"]
    assert read_names(ROOT).address not in readme


def test_every_file_names_the_new_version_and_the_addresses_of_a_fork(tree: Path) -> None:
    before = read_names(tree)
    chosen(tree, "7.8.9", "https://files.example/v{version}/", "registry.fork.example/team/backstay")
    assert '\n__version__ = "7.8.9"\n' in (tree / "src/backstay/__init__.py").read_text("utf-8")
    assert "\nappVersion: 7.8.9\n" in (tree / "deploy/chart/Chart.yaml").read_text("utf-8")
    guide = (tree / "docs/guide/install.md").read_text("utf-8")
    assert "curl -fLO https://files.example/v7.8.9/backstay_7.8.9_amd64.deb" in guide
    assert "registry.fork.example/team/backstay:7.8.9" in guide
    assert "helm install backstay backstay-7.8.9.tgz" in (tree / "docs/guide/helm.md").read_text("utf-8")
    for text in ((tree / page).read_text("utf-8") for page in PAGES):
        assert before.version not in text
        assert before.image not in text
    chosen(tree, "7.9.0")
    assert "https://files.example/v7.9.0/" in (tree / "docs/guide/install.md").read_text("utf-8")


def test_the_runbook_urls_point_to_the_manual_of_a_fork(tree: Path) -> None:
    before = read_names(tree)
    with pytest.raises(NamesFailed, match="MANUAL must be"):
        chosen(tree, "7.8.9", manual="fork.example/manual")
    chosen(tree, "7.8.9", manual="https://fork.example/manual/")
    chosen(tree, "7.9.0")
    rules = (tree / RULES).read_text("utf-8")
    assert before.manual not in rules
    assert rules.count("runbook_url: https://fork.example/manual/guide/runbooks/#") == rules.count("- alert: ")


@pytest.mark.parametrize("planned", ["7.8.9", "0.1.0"])
def test_the_changelog_gets_the_section_of_the_version_once(tree: Path, planned: str) -> None:
    (tree / CHANGES).write_text(
        f"# Changelog\n\n## {planned} (not released yet)\n\n* New.\n\n## 0.0.1 (2026-01-01)\n\n* Old.\n"
    )
    chosen(tree, "7.8.9")
    chosen(tree, "7.8.9")
    assert changes_of(tree, "7.8.9") == "* New.\n"
    assert (tree / CHANGES).read_text().count("## 7.8.9 (2026-12-24)") == 1
    with pytest.raises(NamesFailed, match=r"no section for 1\.2\.3"):
        changes_of(tree, "1.2.3")


@pytest.mark.parametrize(
    ("version", "downloads", "image", "reason"),
    [
        ("", "", "", "three numbers"),
        ("v1.0.0", "", "", "three numbers"),
        ("1.0.0", "https://files.example/latest", "", "must begin with https:// and contain"),
        ("1.0.0", "", "registry.example:5000/backstay:latest", "must not have a tag"),
    ],
)
def test_a_name_that_cannot_work_changes_nothing(
    tree: Path, version: str, downloads: str, image: str, reason: str
) -> None:
    before = {name: (tree / name).read_bytes() for name in NAMING}
    with pytest.raises(NamesFailed, match=reason):
        chosen(tree, version, downloads, image)
    assert {name: (tree / name).read_bytes() for name in NAMING} == before
