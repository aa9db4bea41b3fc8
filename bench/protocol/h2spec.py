"""h2spec against `serve` and a real etcd, in plain text and over TLS: `python -m bench.protocol.h2spec`.

Prints the cases that one of them fails. The exit status is 1 if `serve` fails a case that etcd passes. Needs `make peers` and
`go install github.com/summerwind/h2spec/cmd/h2spec@latest`.
"""

import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

from bench import surroundings
from bench.protocol.both import Running, both
from tests.support.harness.peers import Peer

TIMEOUT_SECONDS = 2
RUN_SECONDS = 300
STREAMS = "--max-concurrent-streams=100"
"""h2spec opens as many streams as the server announces; etcd announces 4294967295 over TLS."""

Results = dict[str, bool]
"""Whether each case passed. Skipped ones are not there."""


def main() -> int:
    """Run everything; returns the exit status."""
    found = shutil.which("h2spec") or shutil.which("h2spec", path=Path("~/go/bin").expanduser())
    peer = surroundings.newest_peer()
    if found is None or peer is None:
        print("this needs h2spec and a real etcd; the first lines of bench/protocol/h2spec.py say how to get them")
        return 2
    worse = [_compare(found, peer, with_tls=with_tls) for with_tls in (False, True)]
    return int(any(worse))


def _compare(h2spec: str, peer: Peer, *, with_tls: bool) -> int:
    """Run both servers; how many cases ours fails and the peer passes."""
    with tempfile.TemporaryDirectory() as directory:
        place = Path(directory)
        with both(peer, place, STREAMS, with_tls=with_tls) as servers, ThreadPoolExecutor(2) as pool:
            results = list(pool.map(lambda server: _run(h2spec, server, place, with_tls=with_tls), servers))
    return _show(servers, results, with_tls=with_tls)


def _run(h2spec: str, server: Running, directory: Path, *, with_tls: bool) -> Results:
    report = directory / f"{server.port}.xml"
    command = [h2spec, "--strict", "--port", str(server.port), "--timeout", str(TIMEOUT_SECONDS)]
    secure = ["--tls", "--insecure"] if with_tls else []
    subprocess.run(
        [*command, *secure, "--junit-report", report], stdout=subprocess.DEVNULL, check=False, timeout=RUN_SECONDS
    )
    results: Results = {}
    for suite in ElementTree.parse(report).iter("testsuite"):
        for case in suite.iter("testcase"):
            if case.find("skipped") is None:
                name = f"{case.get('package')}: {case.get('classname')}"
                results[name] = case.find("failure") is None and case.find("error") is None
    return results


def _show(servers: tuple[Running, Running], results: list[Results], *, with_tls: bool) -> int:
    """Print the differences; how many cases ours fails and the peer passes."""
    ours, theirs = results
    print(f"## {'TLS' if with_tls else 'plain text'}")
    for server, result in zip(servers, results, strict=True):
        print(f"{server.name}: {sum(result.values())} of {len(result)} cases pass")
    worse = [name for name, passed in theirs.items() if passed and not ours.get(name, False)]
    for name in worse:
        print(f"  etcd alone passes   {name}")
    for name, passed in ours.items():
        if not passed and name not in worse:
            print(f"  nobody passes       {name}")
    return len(worse)


if __name__ == "__main__":
    sys.exit(main())
