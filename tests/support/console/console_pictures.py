"""Takes the web console screenshots for the README (from the demo) and for the guide (from a real cluster's snapshot).

This command writes `docs/console*.png`:

    python -m tests.support.console.console_pictures
"""

import contextlib
import re
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from backstay.lab.demo import STORY, command_of, sample_cluster
from tests.support.backups.past_cluster import past_cluster
from tests.support.backups.sample_repository import SetClock
from tests.support.console.browser import Browser
from tests.support.console.console_server import served, site_of

DOCS = Path(__file__).resolve().parents[3] / "docs"
PICTURES = {
    "console.png": "/shop",
    "console-object.png": "/shop/object/deployments.apps/production/catalog",
}
"""The page shown in each screenshot, indexed by file name."""
NOW = datetime(2026, 11, 23, 18, tzinfo=UTC)
"""The simulated current time. The snapshot records an object's deletion at a fixed time, and this value makes that time
fall between the right pair of backups.
"""
WITHOUT_TEMPORARY_PATHS = r"""document.querySelectorAll(".command code").forEach(
    code => { code.textContent = code.textContent.replace(/\s--(kube)?config\s\S+/g, "") })"""
"""A script that removes the `--config` and `--kubeconfig` options, which only the demo needs, from the displayed commands."""


def picture_of_demo() -> None:
    """Run the demo, print its transcript for the README and take a screenshot of the page that it opens."""
    with sample_cluster() as cluster:
        for chapter in STORY:
            for line in cluster.play(chapter):
                sys.stdout.write(f"$ {line}\n{cluster.run(line)}\n")
        words = [*command_of("backstay console --no-browser --port 0"), "--page", cluster.page_of_deletion()]
        with subprocess.Popen(
            words,
            cwd=cluster.directory,
            env=cluster.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as console:
            assert console.stdout is not None
            try:
                link = next(
                    found[0] for line in console.stdout if (found := re.search(r"http://\w+\.localhost\S+", line))
                )
                with Browser() as browser:
                    page = browser.open(link, width=1200, height=720)
                    page.evaluate(WITHOUT_TEMPORARY_PATHS)
                    page.picture(DOCS / "console-deleted.png")
            finally:
                console.terminate()


def pictures_of_store() -> None:
    """Create the sample repository and take a screenshot of each page in `PICTURES`."""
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
    picture_of_demo()
    pictures_of_store()
