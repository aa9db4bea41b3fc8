"""The page of measurements: every bench replaces its own section and nobody else's."""

from __future__ import annotations

from pathlib import Path

from bench.document import IN_MANUAL, name_setup, put_section


def test_each_section_is_replaced_and_the_others_stay(tmp_path: Path) -> None:
    page = tmp_path / "performance.md"
    page.write_text("# Performance\n")
    for name in ("server", "repository", "kubernetes"):
        put_section(name, f"first of {name}", page)
    put_section("repository", "second of repository", page)
    put_section("server", "second of server", page)
    text = page.read_text()
    said = [line for line in text.splitlines() if line and not line.startswith("<!--")]
    assert said == ["# Performance", "second of server", "second of repository", "first of kubernetes"]
    put_section("kubernetes", "first of kubernetes", page)
    assert page.read_text() == text


def test_the_manual_keeps_no_table_of_another_machine_or_version(tmp_path: Path) -> None:
    page = tmp_path / "performance.md"
    page.write_text("# Performance\n\nMeasured with one machine.\n")
    for name in IN_MANUAL:
        put_section(name, "a table", page)
    name_setup("one machine", page)
    assert page.read_text().count("a table") == len(IN_MANUAL)
    name_setup("another machine", page)
    assert "a table" not in page.read_text()
    assert "Measured with another machine." in page.read_text()
