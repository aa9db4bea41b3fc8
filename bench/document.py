"""The pages of results. Each bench has one section, between two comments of its own; the rest of its page stays as it is.

<!-- server: made by `python -m bench.server --write` -->
...
<!-- /server -->

The manual has the three main tables about backups and recoveries, and bench/results.md the others. Each page names one version and
one machine, and has only tables that were measured with them.
"""

from __future__ import annotations

import re
from pathlib import Path

from bench import surroundings

_HERE = Path(__file__).resolve().parent
MANUAL, RESULTS = _HERE.parent / "docs" / "performance.md", _HERE / "results.md"
IN_MANUAL = ("outage", "backups", "kubernetes_repository")
_SETUP = re.compile(r"^Measured with .*$", re.MULTILINE)
_SECTION = re.compile(r"^<!-- /(\w+) -->$", re.MULTILINE)


def publish(name: str, text: str) -> None:
    """Put the results of the bench `name` on its page."""
    page = MANUAL if name in IN_MANUAL else RESULTS
    name_setup(surroundings.setup(), page)
    put_section(name, text, page)


def name_setup(setup: str, page: Path) -> None:
    """Name the versions and the machine. If they have changed, the tables of the page must all be measured again."""
    old = page.read_text(encoding="utf-8")
    if (new := _SETUP.sub(lambda _: f"Measured with {setup}.", old)) != old:
        page.write_text(new, encoding="utf-8")
        for name in _SECTION.findall(new):
            put_section(name, "Not measured yet.", page)


def put_section(name: str, text: str, document: Path) -> None:
    """Put `text` in the place of the section `name`, or behind all others."""
    begin, end = f"<!-- {name}: made by `python -m bench.{name} --write` -->", f"<!-- /{name} -->"
    before, _, rest = document.read_text(encoding="utf-8").partition(begin)
    after = rest.partition(end)[2].strip()
    parts = [before.rstrip(), f"{begin}\n{text.strip()}\n{end}", *([after] if after else [])]
    document.write_text("\n\n".join(parts) + "\n", encoding="utf-8")
