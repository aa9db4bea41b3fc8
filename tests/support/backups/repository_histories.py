"""Generates random cluster workloads and checks that every backup restores the cluster's data exactly."""

import random
from datetime import timedelta
from pathlib import Path

from backstay.repository.points.incremental import BaseRule
from tests.support.backups.sample_repository import Cluster, Element, SampleRepository, normalised

HISTORIES = 60
KEYS = [
    b"a",
    b"a/b",
    b"b",
    b"\0",
    b"\0\0",
    b"\xff\xfe",
    b"long/" + b"k" * 300,
    *(b"/registry/pods/%d" % n for n in range(9)),
]


def check_history(seed: int, tmp_path: Path) -> None:
    """Take backups at random points during a random workload, and compare each backup with the cluster's data at that time."""
    source = random.Random(seed)
    repo, cluster = SampleRepository(seed=seed, spill=tmp_path, plaintext=seed % 9 == 0), Cluster()
    kept: list[tuple[str, list[Element], dict[bytes, bytes], list[tuple[bytes, bytes, bytes]], int]] = []
    for _ in range(source.randrange(3, 9)):
        for _ in range(source.randrange(0, 40)):
            step(cluster, source)
        if source.random() < 0.1:
            repo.memory = None  # Simulate losing the state directory.
        rule = BaseRule(timedelta(hours=source.choice((1, 24))), source.choice((0.5, 8.0)))
        point = repo.back_up(cluster, rule=rule)
        kept.append(
            (point.manifest.id, normalised(cluster), cluster.live(), list(cluster.entries()), cluster.hash_kv())
        )
    points = {each.id: each for each in repo.catalogue().points}
    assert list(points) == [each[0] for each in kept]
    for identifier, elements, live, entries, hash_kv in kept:
        point = points[identifier]
        assert repo.elements(point) == elements, f"{identifier} of seed {seed}"
        assert repo.live(point) == live
        assert list(repo.reader(point).entries()) == entries
        assert repo.reader(point).facts.hash_kv.hash == hash_kv


def step(cluster: Cluster, source: random.Random) -> None:
    """Apply one random put, deletion, transaction, compaction or lease change to the cluster."""
    what = source.random()
    if what < 0.5:
        cluster.put(source.choice(KEYS), source.randbytes(source.choice((0, 1, 30, 2000))), source.choice((0, 0, 7)))
    elif what < 0.7:
        cluster.delete(*source.sample(KEYS, source.randrange(1, 4)))
    elif what < 0.85:
        keys = source.sample(KEYS, source.randrange(1, 6))
        live = cluster.live()
        cluster.write([(key, None if key in live and source.random() < 0.4 else source.randbytes(20)) for key in keys])
    elif what < 0.95 and cluster.revision > max(cluster.compact_revision, 1):
        cluster.compact(
            source.randrange(max(cluster.compact_revision, 1) + 1, cluster.revision + 1),
            keeps_tombstones=source.random() < 0.7,
            share=source.choice((1.0, 1.0, 0.5)),
        )
    else:
        cluster.leases[source.randrange(1, 9)] = source.randrange(60)
