"""Measures the console: `python -m bench.console [--parts snapshot,repository,backups,clusters] [--write]`.

    snapshot      a file with 190,000 objects
    repository    two encrypted backups of these objects; the specification sets no goal for them
    backups       a repository with 1,000 backups
    clusters      100 clusters, each with a configuration and a local repository of its own

The console runs as a process of its own, as users start it. Each page is requested once, so no result comes from the console's
cache; files are in the kernel's cache. Linux only. The first run makes its inputs, which need 2 GiB in the cache directory.
"""

import argparse
import http.client
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

from bench import console_inputs, kubernetes_store
from bench.cells import OURS
from bench.document import publish
from bench.measure import BenchFailed, memory, processor_seconds, run

MOST_MIB = 300
MOST_PAGE_BYTES = 300_000
_SECONDS = 600.0
_SAMPLE_SECONDS = 0.02


class Line(NamedTuple):
    """One result. `goal` is in seconds by the clock; None if there is none."""

    what: str
    seconds: float
    processor: float
    page_bytes: int
    private_bytes: int
    goal: float | None

    @property
    def is_missed(self) -> bool:
        """Whether the result misses its goal for time or memory."""
        return self.goal is not None and (self.seconds > self.goal or self.private_bytes > MOST_MIB << 20)


class Running:
    """A console that has printed its link."""

    def __init__(self, process: subprocess.Popen[str], begun: float) -> None:
        assert process.stdout is not None
        told = json.loads(process.stdout.readline())
        self._process, self._port, self._cookie = process, told["port"], ""
        self._host = told["url"].split("/")[2]
        self._peak = 0
        self.start = Line("", time.perf_counter() - begun, processor_seconds(process.pid), 0, 0, None)
        threading.Thread(target=self._watch_memory, daemon=True).start()
        self._load(f"/?{told['url'].partition('?')[2]}", follows=False)
        self.body = ""

    def page(self, what: str, target: str, goal: float | None, *, with_start: bool = False) -> Line:
        """Measure a page. With `with_start`, the start of the process counts too."""
        begun, used = time.perf_counter(), 0.0 if with_start else processor_seconds(self._process.pid)
        self.body = self._load(target, follows=True)
        seconds = time.perf_counter() - begun + (self.start.seconds if with_start else 0.0)
        return Line(
            what, seconds, processor_seconds(self._process.pid) - used, len(self.body.encode()), self._peak, goal
        )

    def link(self, beginning: str) -> str:
        """The first link in the last page that has this beginning."""
        return beginning + self.body.partition(f'href="{beginning}')[2].partition('"')[0].replace("&amp;", "&")

    def _load(self, target: str, *, follows: bool) -> str:
        while True:
            with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=_SECONDS)) as connection:
                connection.request("GET", target, headers={"Host": self._host, "Cookie": self._cookie})
                answer = connection.getresponse()
                body = answer.read().decode()
            self._cookie = (answer.getheader("Set-Cookie") or self._cookie).partition(";")[0]
            if answer.status == HTTPStatus.OK or not follows:
                return body
            if answer.status not in (HTTPStatus.ACCEPTED, HTTPStatus.SEE_OTHER):
                raise BenchFailed(f"{target}: status {answer.status}\n{body[-2000:]}")
            target = answer.getheader("Location") or target

    def _watch_memory(self) -> None:
        while self._process.returncode is None:
            self._peak = max(self._peak, memory(self._process.pid)[0])
            time.sleep(_SAMPLE_SECONDS)


@contextmanager
def started(state: Path, *arguments: str | Path) -> Iterator[Running]:
    """A console with these arguments, until the block ends."""
    line = [*OURS, "console", *arguments, "--state-dir", state, "--port", "0", "--no-browser", "--quiet", "-o", "json"]
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    begun = time.perf_counter()
    with subprocess.Popen(list(map(str, line)), stdout=subprocess.PIPE, text=True, env=environment) as process:
        try:
            yield Running(process, begun)
        finally:
            process.terminate()


def snapshot(state: Path) -> Iterator[Line]:
    """Check 13 of the specification."""
    path = console_inputs.snapshot()
    _into_cache(path)
    with started(state, path) as console:
        yield console.page("snapshot: start and first page", "/", None, with_start=True)
    with started(state, path) as console:
        yield console.page("snapshot: first page, without the start", "/", 1.0)
        yield from _lists(console, "snapshot", f"/{path.name}", 0.3)
        newest = kubernetes_store.RECORDS_PER_GIB + 1
        changes = f"/{path.name}/changes?from={newest - kubernetes_store.LIVE_PER_GIB // 100}&to={newest}"
        yield console.page("snapshot: changes to 1 % of the objects", changes, 3.0)


def repository(state: Path) -> Iterator[Line]:
    """The same pages of a repository."""
    directory = console_inputs.two_backups()
    _into_cache(directory)
    with started(state, directory / "repository", "--identity", directory / "identity") as console:
        yield console.page("repository: start and list of backups", "/", None, with_start=True)
        yield console.page("repository: first list of objects", "/busy/objects", None)
        yield from _lists(console, "repository", "/busy", None)
        yield console.page("repository: changes to 1 % of the objects", "/busy/changes", None)


def backups(state: Path) -> Iterator[Line]:
    """Check 14 of the specification."""
    directory = console_inputs.many_backups()
    with started(state, directory / "repository", "--identity", directory / "identity") as console:
        line = console.page("1,000 backups: start and list of backups", "/", None, with_start=True)
        assert "1,000 backups since" in console.body
        assert "no backup for 41 h" in console.body
        assert line.page_bytes < MOST_PAGE_BYTES
        yield line


def clusters(state: Path) -> Iterator[Line]:
    """The page of all clusters, and `status`."""
    directory, files = console_inputs.many_clusters(), state / "clusters"
    files.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as unused:  # a configuration needs an endpoint, but nobody asks it
        for each in directory.glob("cluster-*"):
            (files / f"{each.name}.toml").write_text(
                f'[repositories.near]\nlocation = "{each}"\n[clusters.{each.name}]\nrepositories = ["near"]\n'
                f'endpoints = ["http://127.0.0.1:{unused.getsockname()[1]}"]\ntier = "production"\n'
            )
        with started(state / "console", "--config", files) as console:
            yield console.page("100 clusters: start and first page", "/", 5.0, with_start=True)
            assert console.body.count('class="name"') == console_inputs.CLUSTERS
            assert "cannot be read" not in console.body
        took = run([*OURS, "status", "--config", files, "--state-dir", state / "status"], allowed=(0, 3, 5))
    yield Line(
        "100 clusters: the command `status`, without the console",
        took.seconds,
        took.processor_seconds,
        0,
        took.private_bytes,
        5.0,
    )


PARTS: dict[str, Callable[[Path], Iterator[Line]]] = {
    each.__name__: each for each in (snapshot, repository, backups, clusters)
}


def _lists(console: Running, name: str, dataset: str, goal: float | None) -> Iterator[Line]:
    for what, query in (
        ("one namespace", "ns=namespace-7"),
        ("search for a name", "q=app-97"),
        ("all objects by size", "sort=-Bytes"),
        ("Pods", "kind=pods"),
    ):
        yield console.page(f"{name}: {what}", f"{dataset}/objects?{query}", goal)
    yield console.page(f"{name}: one object", console.link(f"{dataset}/object/"), goal)


def _into_cache(place: Path) -> None:
    for path in [place] if place.is_file() else filter(Path.is_file, place.rglob("*")):
        with path.open("rb") as file:
            while file.read(1 << 24):
                pass


def _row(line: Line) -> str:
    size = f"{line.page_bytes / 1000:.0f}" if line.page_bytes else ""
    return f"| {line.what} | {line.seconds:.2f} | {line.processor:.2f} | {line.private_bytes >> 20} | {size} |"


def main(arguments: Sequence[str]) -> int:
    """Measure, and print a table. The status is 1 if a goal was missed."""
    parser = argparse.ArgumentParser(prog="python -m bench.console", description=__doc__)
    parser.add_argument("--parts", default=",".join(PARTS), help="which parts to measure")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen, load = parser.parse_args(arguments), os.getloadavg()[0]
    rows = [
        "| what | seconds | processor seconds | peak memory of the process so far, MiB | size of the page, kB |",
        "|---|---:|---:|---:|---:|",
    ]
    print(*rows, sep="\n")
    missed = 0
    for name in chosen.parts.split(","):
        with tempfile.TemporaryDirectory(prefix="backstay-bench-") as state:
            for line in PARTS[name](Path(state)):
                missed += line.is_missed
                rows.append(_row(line))
                print(rows[-1], "misses its goal" if line.is_missed else "", flush=True)
    if chosen.write:
        about = (
            "We measured the console with four inputs. Each row of the table begins with the name of its input:\n\n"
            "* *snapshot*: a snapshot file of 1.2 GiB, with 190,000 objects.\n"
            "* *repository*: a repository with two backups of these objects.\n"
            "* *1,000 backups*: a repository with 1,000 small backups.\n"
            "* *100 clusters*: 100 repositories, one for each cluster, "
            f"with {console_inputs.BACKUPS_OF_EACH} small backups in each.\n\n"
            f"The machine had a load of {load:.0f} on {os.cpu_count()} processors."
        )
        publish("console", "\n\n".join(("## The console", about, "\n".join(rows))))
    return int(missed > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
