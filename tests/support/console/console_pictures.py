"""Takes the pictures of the console in the README and the guide, from the golden store of a real cluster.

python -m tests.support.console.console_pictures          writes docs/console*.png
"""

from __future__ import annotations

import contextlib
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from tests.support.backups.past_cluster import past_cluster
from tests.support.backups.sample_repository import SetClock
from tests.support.console.browser import Browser
from tests.support.console.console_server import served, site_of

DOCS = Path(__file__).resolve().parents[3] / "docs"
PICTURES = {
    "console.png": "/shop",
    "console-deleted.png": "/shop/changes",
    "console-object.png": "/shop/object/deployments.apps/production/catalog",
}
"""File, and the page that it shows."""
NOW = datetime(2026, 11, 23, 18, tzinfo=UTC)
"""The store has the time of its deletion, which must lie between the right two backups."""


def main() -> None:
    """Make the repository, open each page, and save its picture."""
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place):
        (near := Path(place) / "near").mkdir()
        past_cluster(near, backups=53, now=NOW, cluster="shop")
        site, clock = site_of(Path(near.name), Path(place) / "state"), SetClock()
        site.clock, clock.time = clock, NOW
        with served(site) as console, Browser() as browser:
            page = browser.open(f"{console.base}/?token={console.links[-1]}", width=1200, height=720)
            for name, target in PICTURES.items():
                page.go(console.base + target)
                page.picture(DOCS / name)


if __name__ == "__main__":
    main()
