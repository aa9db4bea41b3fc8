"""The page of measurements: every bench replaces its own section and nobody else's."""

from pathlib import Path

from bench.document import put_results, put_section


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


def test_a_table_of_another_machine_names_it_and_leaves_the_rest_of_the_page(tmp_path: Path) -> None:
    page = tmp_path / "results.md"
    page.write_text("# Results\n\nMeasured with one machine.\n")
    for name in ("server", "doctor"):
        put_results(name, f"table of {name}", "one machine", page)
    before = page.read_text()
    assert "This table" not in before
    put_results("doctor", "table of doctor", "another machine", page)
    named = "table of doctor\n\nThis table was measured with another machine."
    assert page.read_text() == before.replace("table of doctor", named)
    put_results("doctor", "table of doctor", "one machine", page)
    assert page.read_text() == before
