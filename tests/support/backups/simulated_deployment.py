"""A simulated cluster whose agent backs up to two repositories and a directory of plain snapshot files."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from backstay import errors
from backstay.backups.agent.objectives import promised
from backstay.backups.agent.plain_destination import PlainCopy
from backstay.backups.agent.repository_destination import RepositoryCopy, Tools
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.live_snapshot import ReadCluster
from backstay.backups.create.settings import BackupSettings
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination as PlainPlace
from backstay.blobs.interface import Blob, Chunks, Content
from backstay.crypto.signatures import SigningKey
from backstay.durable import LocalDisk
from backstay.policy.plain_retention import Retention
from backstay.policy.tiers import BUILT_IN, Tier
from backstay.repository.repository import Repository, open_repository
from backstay.snapshot.save import SnapshotSource, save
from backstay.telemetry import SilentProgress
from tests.support.backups.days import DAY, DOWN, FULL, PLACES, Outage, SimulatedClock
from tests.support.backups.sample_repository import Cluster, SampleRepository, entropy_of
from tests.support.backups.snapshot_saves import answering, chunks_of
from tests.support.services.memory_store import MemoryStore

OUTAGES = (
    Outage("near", 0.4 * DAY, 0.7 * DAY),
    Outage("far", 0.9 * DAY, 1.2 * DAY, FULL),
    Outage("files", 1.3 * DAY, 1.4 * DAY),
    Outage("source", 1.6 * DAY, 1.7 * DAY),
    Outage("clock", 1.9 * DAY, 2.1 * DAY, step=-5400.0),
    Outage("far", 2.2 * DAY, 2.3 * DAY),
)
TIER = BUILT_IN["production"]


class OutageStore(MemoryStore):
    """An in-memory blob store that is unreachable or full during the simulated outages."""

    def __init__(self, name: str, world: SimulatedClock) -> None:
        super().__init__(world)
        self._name, self._world = name, world

    def _reach(self) -> None:
        if self._world.is_so(self._name, DOWN):
            raise errors.StorageUnreachable("it is down", where=self._name)

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        self._reach()
        if self._world.is_so(self._name, FULL):
            raise errors.StorageFull("it is full", where=self._name)
        return super().put(name, content, create_only=create_only)

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        self._reach()
        return super().get(name, offset=offset, length=length)

    def list(self, prefix: str = "") -> Sequence[Blob]:
        self._reach()
        return super().list(prefix)


class SimulatedDeployment:
    """A simulated cluster with two repositories and a destination for plain snapshot files."""

    def __init__(self, directory: Path, tier: Tier = TIER, outages: Sequence[Outage] = OUTAGES) -> None:
        self.world = SimulatedClock(outages)
        self.directory = directory
        self.cluster = Cluster()
        self.promise = promised("prod", "fra", tier)
        self.repositories = {
            name: SampleRepository(OutageStore(name, self.world), seed=number)
            for number, name in enumerate(("near", "far"), 1)
        }
        self.files = OutageStore("files", self.world)
        self.tools = Tools(self.world, entropy_of(7), directory, SilentProgress())

    def copies(self, *, readable: bool) -> list[RepositoryCopy | PlainCopy]:
        """Return the backup destinations. If `readable` is set, they are opened with the private keys, as on a
        maintenance host.
        """
        found: list[RepositoryCopy | PlainCopy] = [
            self._repository_copy(name, place, readable=readable) for name, place in self.repositories.items()
        ]

        @contextmanager
        def opened() -> Iterator[PlainPlace]:
            yield PlainPlace(self.files)

        within = self.promise.verified_within
        found.append(
            PlainCopy(
                "files",
                PLACES["files"],
                Retention(self.promise.keep),
                lambda: Sealing(compress=True),
                within,
                opened,
                LocalDisk(),
                BackupSettings("prod"),
            )
        )
        return found

    def _repository_copy(self, name: str, repo: SampleRepository, *, readable: bool) -> RepositoryCopy:
        @contextmanager
        def opened() -> Iterator[Repository]:
            yield open_repository(repo.store, (repo.operator,) if readable else ())

        def state_of(repository: Repository) -> WriterState:
            key: SigningKey = repo.writer
            return WriterState(self.directory / "state", repository.id, LocalDisk(), key)

        return RepositoryCopy(
            name,
            PLACES[name],
            BackupSettings("prod"),
            self.promise.retention,
            self.promise.verified_within,
            opened,
            state_of,
            self.tools,
        )

    @contextmanager
    def read(self) -> Iterator[ReadCluster]:
        """Write some keys, then simulate saving a snapshot streamed from etcd."""
        if self.world.is_so("source"):
            raise errors.EndpointUnreachable("it is down", where="source")
        for number in range(5):
            self.cluster.put(f"key-{self.world.chance.randrange(40)}".encode(), f"{self.world.time}-{number}".encode())
        place = self.directory / f"reading-{self.world.time:.0f}"
        place.mkdir()
        content = self.cluster.file(place / "db").read_bytes()

        @contextmanager
        def stream() -> Iterator[Iterator[object]]:
            yield iter(chunks_of(content))

        source = SnapshotSource(stream, answering(content), "3.6.16")  # type: ignore[arg-type]
        saved = save(place / "snapshot.db", source, clock=self.world)
        self.world.sleep(20)
        yield ReadCluster(saved.path, saved, {"kind": "etcd"}, place)
