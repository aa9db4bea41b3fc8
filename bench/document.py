"""The pages of results. Each bench has one section, between two comments of its own; the rest of its page stays as it is.

<!-- server: made by `python -m bench.server --write` -->
...
<!-- /server -->

The manual has the main tables about backups and recoveries, and bench/results.md the others. Each page names one version and
one machine. A table that was measured with others names them itself.
"""

from pathlib import Path

from bench import surroundings

_HERE = Path(__file__).resolve().parent
MANUAL, RESULTS = _HERE.parent / "docs" / "performance.md", _HERE / "results.md"
IN_MANUAL = ("outage", "backups", "nightly", "three_members", "kubernetes_repository")


def publish(name: str, text: str) -> None:
    """Put the results of the bench `name` on its page."""
    put_results(name, text, surroundings.setup(), MANUAL if name in IN_MANUAL else RESULTS)


def put_results(name: str, text: str, setup: str, page: Path) -> None:
    """Like `put_section`, for results that were measured with `setup`."""
    if f"\nMeasured with {setup}.\n" not in page.read_text():
        text = f"{text.strip()}\n\nThis table was measured with {setup}."
    put_section(name, text, page)


def put_section(name: str, text: str, document: Path) -> None:
    """Put `text` in the place of the section `name`, or behind all others."""
    begin, end = f"<!-- {name}: made by `python -m bench.{name} --write` -->", f"<!-- /{name} -->"
    before, _, rest = document.read_text().partition(begin)
    after = rest.partition(end)[2].strip()
    parts = [before.rstrip(), f"{begin}\n{text.strip()}\n{end}", *([after] if after else [])]
    document.write_text("\n\n".join(parts) + "\n")
