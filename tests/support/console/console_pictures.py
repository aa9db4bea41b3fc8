"""Takes the pictures of the console in the guide, from the golden store of a real cluster.

python -m tests.support.console.console_pictures          docs/console.png, docs/console-object.png
"""

from __future__ import annotations

import tempfile
from pathlib import Path

from tests.support.backups.past_cluster import past_cluster
from tests.support.console.browser import Browser
from tests.support.console.console_server import served, site_of

DOCS = Path(__file__).resolve().parents[3] / "docs"
PICTURES = {
    "console.png": "/shop",
    "console-object.png": "/shop/object/deployments.apps/production/catalog",
}
"""File, and the page that it shows."""


def main() -> None:
    """Make the repository, open each page, and save its picture."""
    with tempfile.TemporaryDirectory() as place:
        (near := Path(place) / "near").mkdir()
        past_cluster(near, backups=53, cluster="shop")
        with served(site_of(near, Path(place) / "state")) as console, Browser() as browser:
            page = browser.open(f"{console.base}/?token={console.links[-1]}", width=1200, height=720)
            for name, target in PICTURES.items():
                page.go(console.base + target)
                page.picture(DOCS / name)


if __name__ == "__main__":
    main()
