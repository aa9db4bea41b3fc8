"""The ratios that have targets. All of them compare CPU time on the large store."""

import time
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import NamedTuple

from bench import measure
from bench.everyday import console_pages, real_kubectl
from bench.everyday.rows import COMMANDS, LIBRARY
from bench.everyday.site import Site
from tests.support.harness import peers

_ETCD_RUNS = 3
"""etcd's garbage collector makes single measurements vary widely."""
_IDLE_SECONDS = 4
_SHORT_RUNS = 5


class Comparison(NamedTuple):
    """Two functions that return CPU seconds, and the highest acceptable ratio of their results."""

    ours: Callable[[Site], float]
    reference: Callable[[Site], float]
    target: float


def _command(name: str, runs: int = 1) -> Callable[[Site], float]:
    return lambda site: median(site.measure(COMMANDS[name]).processor_seconds for _ in range(runs))


def _in_etcd(read: Callable[[Site], object], site: Site) -> float:
    """Return etcd's CPU time for one `read`, without the time that an idle etcd would have used meanwhile."""
    idle, idle_seconds = _etcd_during(site, partial(time.sleep, _IDLE_SECONDS))
    used, seconds = _etcd_during(site, lambda: [read(site) for _ in range(_ETCD_RUNS)])
    return (used - idle * seconds / idle_seconds) / _ETCD_RUNS


def _etcd_during(site: Site, work: Callable[[], object]) -> tuple[float, float]:
    """Return etcd's CPU time during `work`, and the duration of `work`."""
    start = time.monotonic()
    before = site.etcd_seconds()
    work()
    return site.etcd_seconds() - before, time.monotonic() - start


def _one_range_request(site: Site) -> None:
    options = ("--endpoints", site.etcd.endpoint, "--command-timeout", "5m", "-w", "protobuf")
    measure.run([site.etcd.peer.etcdctl, "get", "--prefix", "/", *options])


def _load_on_etcd(read: Callable[[Site], object]) -> Comparison:
    return Comparison(partial(_in_etcd, read), partial(_in_etcd, _one_range_request), 2)


def _relative_to_help(name: str, target: float) -> Comparison:
    return Comparison(_command(name, _SHORT_RUNS), _command("--help", _SHORT_RUNS), target)


def _kubectl(site: Site) -> float:
    found = peers.locate(real_kubectl.RELEASE)
    if isinstance(found, str):
        raise measure.BenchFailed(f"{found}; `make peers-kubernetes` installs kubectl and the API server")
    return real_kubectl.seconds(found[1], site.directory / "kubernetes", site.clones)


COMPARISONS: dict[str, Comparison] = {
    "etcd's CPU for `kube counts live` / one range request": _load_on_etcd(
        lambda site: site.measure(COMMANDS["kube counts (live)"])
    ),
    "etcd's CPU for the console's live objects / one range request": _load_on_etcd(
        partial(console_pages.measure, page=console_pages.PAGES["console: objects (live)"])
    ),
    "etcd's CPU for the client's `get(prefix=)` / one range request": _load_on_etcd(
        lambda site: site.measure(LIBRARY["client: get(prefix=)"])
    ),
    "`kube get -o yaml` / `-o json`": Comparison(_command("kube get (YAML)", 3), _command("kube get (JSON)", 3), 1.5),
    "`kube export` / `kube dump`": Comparison(_command("kube export"), _command("kube dump"), 2),
    "an idle `run` / `--help`": _relative_to_help("run (idle)", 3),
    "`status` / `--help`": _relative_to_help("status", 3),
    "`explain` / `--help`": _relative_to_help("explain", 1.5),
    "`kube get -o yaml` / kubectl and an API server": Comparison(_command("kube get (YAML)"), _kubectl, 0.5),
}
