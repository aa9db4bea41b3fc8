"""The `kube` commands on a repository, beside the same commands on the plain file: `python -m bench.kubernetes_repository`.

The repository is encrypted, and has two backups; the file is the snapshot of the later one. `kube restore` plans against the API
server of the labs, whose cluster has lost the namespace, and it searches the repository for the state to restore. The last row
compares the repository with one that has a tenth of the namespaces, each of the same size.

The two commands of a row run in turns, with their input in the page cache. Linux only; the inputs stay in the cache directory.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from backstay.testing import Etcd
from bench import console_inputs, kubernetes_store, surroundings
from bench.cells import OURS
from bench.document import publish
from bench.measure import Measurement, of_several, run
from bench.stores import cache_directory
from tests.support.harness import peers
from tests.support.kubernetes.small_api_server import small_api_server

_NAMESPACE = "namespace-7"
_INTRODUCTION = """In a cell such as "2.10, 1.90", the first figure is for an encrypted repository that contains
two backups. The second figure is the baseline, which is normally the same command run on an unencrypted snapshot file.
Two rows use a different baseline:

* `kube shell` is compared with `kube get` on the same repository.
* The last row is compared with a repository that contains one tenth as many namespaces of the same size."""
_MIB = 1 << 20
_Words = Sequence[str | Path]


def main(arguments: list[str]) -> int:
    """Measure, and print the table."""
    parser = argparse.ArgumentParser(prog="python -m bench.kubernetes_repository", description=__doc__)
    parser.add_argument("--scale", type=float, default=1.0, help="of 1 GiB and 200 namespaces; at least 0.4")
    parser.add_argument("--runs", type=int, default=3, help="of each command")
    parser.add_argument("--write", action="store_true", help="put the results on their page")
    chosen = parser.parse_args(arguments)
    size, namespaces = int(kubernetes_store.GIB * chosen.scale), round(kubernetes_store.NAMESPACES * chosen.scale)
    lines = [
        "## Kubernetes objects in a repository",
        "",
        f"The database contains {size / _MIB:,.0f} MiB in {namespaces} namespaces. {_INTRODUCTION}",
        "",
        "| command | seconds | ratio | CPU s | ratio | private MiB |",
        "|---|---:|---:|---:|---:|---:|",
        *(_line(what, *_in_turns(ours, other, chosen.runs)) for what, ours, other in _rows(size, namespaces)),
        "",
        f"Medians of {chosen.runs} runs; {surroundings.load()}.",
    ]
    print("\n".join(lines))
    if chosen.write:
        publish("kubernetes_repository", "\n".join(lines))
    return 0


def _rows(size: int, namespaces: int) -> Iterator[tuple[str, _Words, _Words]]:
    """The title and the two commands of each row."""
    file = [kubernetes_store.prepare(size, cache_directory(), namespaces=namespaces)]
    repository, tenth = _repository(size, namespaces), _repository(size // 10, namespaces // 10)
    export = ["export", "-n", _NAMESPACE, "-o", "-"]
    yield "`kube export` of a namespace", [*export, *repository], [*export, *file]
    with (
        tempfile.TemporaryDirectory() as scratch,
        Etcd() as etcd,
        small_api_server(etcd.endpoint, Path(scratch) / "kubeconfig") as server,
    ):
        plan: _Words = ["restore", "-n", _NAMESPACE, "--dry-run", "--kubeconfig", server.kubeconfig]
        yield "planning `kube restore` of a namespace", [*plan, *repository], [*plan, *file]
    yield "`kube top`", ["top", *repository], ["top", *file]
    pods, kubectl = ["pods", "-n", _NAMESPACE], peers.newest_kubernetes().directory / "kubectl"
    yield (
        "`kube shell -- kubectl get pods`",
        ["shell", *repository, "--", kubectl, "get", *pods],
        ["get", *repository, *pods],
    )
    yield "`kube export`, with ten times the namespaces", [*export, *repository], [*export, *tenth]


def _repository(size: int, namespaces: int) -> _Words:
    directory = console_inputs.two_backups(size, namespaces)
    return [directory / "repository", "--identity", directory / "identity", "--state-dir", directory / "state"]


def _in_turns(ours: _Words, other: _Words, runs: int) -> tuple[Measurement, Measurement]:
    """The first turn only fills the page cache."""
    turns = [[run([*OURS, "kube", *words]) for words in (ours, other)] for _ in range(1 + runs)][1:]
    return of_several([turn[0] for turn in turns]), of_several([turn[1] for turn in turns])


def _line(what: str, ours: Measurement, other: Measurement) -> str:
    cells = [
        what,
        f"{ours.seconds:.2f}, {other.seconds:.2f}",
        f"{ours.seconds / other.seconds:.2f}",
        f"{ours.processor_seconds:.2f}, {other.processor_seconds:.2f}",
        f"{ours.processor_seconds / other.processor_seconds:.2f}",
        f"{ours.private_bytes / _MIB:.0f}, {other.private_bytes / _MIB:.0f}",
    ]
    return f"| {' | '.join(cells)} |"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
