"""More rows: backups of a running etcd, a point given back, and Kubernetes objects looked at in a file."""

import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from bench import kubernetes, kubernetes_store
from bench.cells import OURS, Bench, Program, Row, remove, restored_by_etcdutl, saved_by_etcdctl, serving
from bench.measure import Measurement, run
from bench.places import Place
from bench.stores import GIB, MIB, Store

SIZES = (10 * MIB, 100 * MIB, GIB, 8 * GIB)
TEXT = "registry.example.com/not-there:1.4"
"""An image that nothing in the store has: the search reads everything."""


def points(bench: Bench, store: Store) -> Iterator[Row]:
    """The first backup of an etcd that serves the store, one with nothing new, and the restore of that backup."""
    with bench.target("backing-up") as directory:
        directory.mkdir()
        places: dict[Program, Place] = {}

        def to_file(program: Program) -> Measurement:
            with bench.target("restored.db") as target:
                return places[program].restore(target)

        def to_directory(program: Program) -> Measurement:
            with bench.target("restored") as target:
                return places[program].restore(f"{target}/")

        theirs = partial(restored_by_etcdutl, bench, store)
        with serving(bench, store, directory / "serving") as etcd:

            def first(program: Program) -> Measurement:
                own = directory / ("ours" if program == OURS else "earlier")
                remove(own)
                places[program] = Place(own, program)
                return again(program)

            def again(program: Program) -> Measurement:
                os.sync()
                return places[program].backup("--endpoints", etcd.endpoint)

            backups = {"backup, the first": first, "backup, nothing new": again}
            yield from bench.compare(store, backups, "etcdctl snapshot save", partial(saved_by_etcdctl, bench, etcd))
            beside_etcd = {"restore, beside a running etcd": to_directory}
            yield from bench.compare(store, beside_etcd, "etcdutl snapshot restore", theirs)
        remove(directory / "serving")

        restores = {"restore, to a file": to_file, "restore, to a data directory": to_directory}
        yield from bench.compare(store, restores, "etcdutl snapshot restore", theirs)


def objects(bench: Bench, store: Store) -> Iterator[Row]:
    """One Pod by its name, and a text in all objects, of a store of real objects that is as large."""
    path = _kubernetes_store(bench, store)
    pod = kubernetes.an_object(path)
    commands: dict[str, Callable[[Program], Measurement]] = {
        "kube get, one Pod": lambda program: run([*program, "kube", "get", path, *pod, "-o", "json"]),
        "kube search, all objects": lambda program: run([*program, "kube", "search", path, TEXT], allowed=(1,)),
    }
    yield from bench.compare(store, commands)


def _kubernetes_store(bench: Bench, store: Store) -> Path:
    """Real objects, of about the size of `store`."""
    return kubernetes_store.prepare(max(each for each in SIZES if each <= store.size), bench.directory)
