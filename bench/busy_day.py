"""A day of the busy cluster, as the runs of a timer meet it and store it."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from pathlib import Path

from backstay.backups.archive.batch_writer import Cutter
from backstay.backups.archive.cache_warming import warm_cache
from backstay.backups.archive.root_backup import archive_directory
from backstay.backups.archive.spool import Spool
from backstay.backups.archive.uploader import Sender
from backstay.config.parser import load
from backstay.durable.state_directory import StateDirectory
from backstay.formats.mvcc import KeyValue, encode_key_value
from backstay.repository.records import StoredRecord
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentReporter
from bench.busy import FULL_WRITES, INTERVAL_SECONDS, BusyCluster, Write
from bench.busy_objects import as_object

RUN_SECONDS = 120
RUNS_A_DAY = 24 * 3600 // RUN_SECONDS
_FULL_NODES = 990


class BusyDay:
    """The writes of a cluster with so many `nodes`."""

    def __init__(self, nodes: int) -> None:
        scale = nodes / _FULL_NODES
        self._cluster = BusyCluster(scale=scale)
        self._per_run = round(FULL_WRITES * scale * RUN_SECONDS / INTERVAL_SECONDS)
        self._writes = self._all_writes()
        self._versions: dict[bytes, tuple[int, int]] = {}
        self.preload = _as_objects(self._cluster.preload())

    def next_run(self) -> list[Write]:
        """The writes between two runs."""
        return _as_objects(islice(self._writes, self._per_run))

    def store_batches(
        self, environment: Mapping[str, str], count: int, pass_time: Callable[[int], None] | None = None
    ) -> int:
        """Add batches to the archive in `near`, without etcd, which would need hours. Returns the number of their live keys.

        `pass_time` moves the `SystemClock` on by so many seconds.
        """
        configuration = load(Path(environment["BACKSTAY_CONFIG"]))
        access = Access.from_arguments((), environment).of(configuration)
        (cluster,) = configuration.clusters
        with opened_repository(configuration.repositories["near"].location, access, SilentReporter()) as repository:
            state = state_of(access, repository)
            repository.changes_cache = StateDirectory(access.state_directory).changes_cache(repository.id)
            spool = Spool(archive_directory(state.directory, cluster), repository, is_pruned=True)
            with Sender(repository, spool) as sender:
                cutter = Cutter(
                    repository,
                    state,
                    cluster,
                    spool,
                    sender,
                    clock=SystemClock(),
                    entropy=os.urandom,
                    spill=state.directory,
                    is_of_timer=True,
                )
                tail = cutter.last()
                assert tail is not None
                for _ in range(count):
                    if pass_time is not None:
                        pass_time(RUN_SECONDS)
                    records = list(self._records(tail.end.revision))
                    tail.add(records, [(_second(), records[-1].main)], lambda _: {})
                    cutter.cut(tail)
                    sender.finish()
                    cutter.prune(tail)
                    warm_cache(repository, tail.root, tail.batches, tail.cut)
        return len(self._versions)

    def _all_writes(self) -> Iterator[Write]:
        while True:
            for part in self._cluster.interval():
                yield from part

    def _records(self, revision: int) -> Iterator[StoredRecord]:
        for key, value in self.next_run():
            if value is None and self._versions.pop(key, None) is None:
                continue
            revision += 1
            item = KeyValue(key)
            if value is not None:
                created, version = self._versions.get(key, (revision, 0))
                self._versions[key] = (created, version + 1)
                item = KeyValue(key, created, revision, version + 1, value)
            yield StoredRecord(key, revision, 0, value is None, encode_key_value(item))


def _as_objects(writes: Iterable[Write]) -> list[Write]:
    second = _second()
    return [(key, None if value is None else as_object(key, value, second)) for key, value in writes]


def _second() -> int:
    return int(SystemClock().now().timestamp())
