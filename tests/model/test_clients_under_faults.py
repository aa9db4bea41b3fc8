"""Programs with the Python client, and backstay's own jobs, go on while a majority of the members serves."""

import json
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from backstay import connect
from backstay.errors import BackstayError
from tests.model.client_actors import ACTORS, LOGIN
from tests.model.failing_cluster import FAULTS, ROOT, FailingCluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness.peers import Peer
from tests.support.harness.sampling import few

RESUME_SECONDS = 15
"""The promise of the guide. Other waits of these tests have `SECONDS`."""
SECONDS = 90
Entry = dict[str, Any]


@pytest.fixture
def cluster(newest_peer: Peer, tmp_path: Path) -> Iterator[FailingCluster]:
    with FailingCluster(newest_peer, tmp_path) as started:
        yield started


def eventually(condition: Callable[[], object], what: Callable[[], object] = str, seconds: float = SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, what()
        time.sleep(0.2)


class Journal:
    """What the actors have seen."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()

    def entries(self, *kinds: str) -> list[Entry]:
        entries = [json.loads(line) for line in self.path.read_text().split("\n")[:-1]]
        assert [entry for entry in entries if entry["what"] == "crash"] == []
        return [entry for entry in entries if entry["what"] in kinds]

    def wait_for_work(self, after: float, seconds: float = SECONDS) -> None:
        """Wait until each busy actor has done, or seen, something that began after this time."""

        def idle() -> set[str]:
            entries = self.entries("get", "change", "acquired")
            working = {entry["actor"] for entry in entries if float(entry.get("value", entry["time"])) > after}
            return {actor for actor in ACTORS if "quiet" not in actor} - working

        eventually(
            lambda: not idle(), lambda: (idle(), self.entries("error")[-10:]), after + seconds - time.monotonic()
        )


def check_changes(journal: Journal) -> None:
    """A key's versions count its writes, so a gap or a repetition in them is a lost or a doubled event."""
    puts, changes = journal.entries("put"), journal.entries("change")
    for actor in (name for name in ACTORS if name.endswith("watch")):
        seen = [entry for entry in changes if entry["actor"] == actor]
        counts = Counter[str]()
        for entry in seen:
            counts[entry["key"]] += 1
            assert entry["version"] == counts[entry["key"]], entry
        written = {(entry["key"], entry["value"]): entry["revision"] for entry in seen}
        assert len(written) == len(seen), "a write was applied twice"
        for put in (entry for entry in puts if entry["revision"] <= seen[-1]["revision"]):
            assert written[f"written/{put['actor']}", put["value"]] == put["revision"]


def check_reads(journal: Journal) -> None:
    """A read returns the last write, unless an older one whose outcome was unknown has been applied after it."""
    order = [(entry["key"], entry["value"]) for entry in journal.entries("change") if entry["actor"] == ACTORS[1]]
    for entry in journal.entries("get"):
        if entry["found"] != entry["value"]:
            key = f"written/{entry['actor']}"
            assert order.index((key, entry["found"])) > order.index((key, entry["value"])), entry


def check_holders(journal: Journal, kind: str) -> None:
    starts, ends = {}, {}
    for entry in journal.entries("acquired", "told", "released"):
        if entry["actor"].endswith(kind):
            (starts if entry["what"] == "acquired" else ends).setdefault(entry["revision"], entry["time"])
    for first, second in pairwise(sorted(starts)):
        assert ends[first] <= starts[second], f"the holders of the revisions {first} and {second} overlap"


@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", few(range(20), 1))
def test_clients_work_correctly_while_members_fail(seed: int, cluster: FailingCluster, tmp_path: Path) -> None:
    chance, journal = random.Random(seed), Journal(tmp_path / "journal")
    # Clients begin with the first member, and move on to the next: so these faults meet them.
    faults = list(enumerate(chance.sample(FAULTS, 3)))
    faults += [(chance.randrange(3), chance.choice(FAULTS)) for _ in range(5 if seed else 0)]
    command = [sys.executable, "-m", "tests.model.client_actors", str(journal.path), *cluster.endpoints]
    with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=Path(__file__).parents[2]):
        journal.wait_for_work(time.monotonic())
        for number, fault in faults:
            # The quiet watches need a moment in which they hear of this revision. That is why the work goes on first.
            revision = cluster.status(number)["revision"]
            journal.wait_for_work(time.monotonic() + 3)
            cluster.ctl(number, "compact", str(revision))
            with cluster.failing(number, fault):
                journal.wait_for_work(time.monotonic(), RESUME_SECONDS)
                journal.wait_for_work(time.monotonic() + 1)
            journal.wait_for_work(time.monotonic())
        cluster.ctl(0, "put", "quiet", "0")
        quiet = sorted(actor for actor in ACTORS if "quiet" in actor)
        eventually(
            lambda: sorted(each["actor"] for each in journal.entries("change") if each["key"] == "quiet") == quiet
        )
    check_changes(journal)
    check_reads(journal)
    check_holders(journal, "lock")
    check_holders(journal, "campaign")


@pytest.mark.extended
@pytest.mark.parametrize("fault", few(["cut off", "freeze", "kill"], 1))
def test_a_holder_is_told_before_another_gets_its_lock_and_one_with_a_choice_keeps_it(
    fault: str, cluster: FailingCluster
) -> None:
    told: list[float] = []
    follower = next(number for number in range(3) if not cluster.status(number)["is_leader"])
    endpoints = cluster.endpoints[follower:] + cluster.endpoints[:follower]
    with (
        connect(endpoints[0], **LOGIN) as lonely,
        connect(endpoints, **LOGIN) as flexible,
        connect(endpoints[1:], **LOGIN) as other,
        lonely.lock("first", seconds=15) as lost,
        flexible.lock("second", seconds=10) as kept,
    ):
        lost.on_lost(lambda: told.append(time.monotonic()))
        with cluster.failing(follower, fault), other.lock("first", wait=SECONDS):
            assert told
            assert not lost.is_held()
            assert kept.is_held()
    assert not kept.is_lost


def test_a_member_that_is_cut_off_cannot_say_that_a_lock_is_held(cluster: FailingCluster) -> None:
    follower = next(number for number in range(3) if not cluster.status(number)["is_leader"])
    others = [endpoint for number, endpoint in enumerate(cluster.endpoints) if number != follower]
    cluster.ctl(0, "auth", "disable")  # a new login would fail first
    with (
        connect(cluster.endpoints[follower]) as lonely,
        connect(others) as other,
        lonely.lock("taken", seconds=600) as lock,
        cluster.failing(follower, "cut off"),
    ):
        other.delete(lock.key)
        with pytest.raises(BackstayError):
            bool(lock.is_held())


def test_a_write_is_not_sent_again_if_it_may_have_been_applied(cluster: FailingCluster) -> None:
    with connect(cluster.endpoints, **LOGIN) as etcd:
        etcd.put("once", "first")
        with cluster.failing(0, "freeze"):
            with pytest.raises(BackstayError):
                etcd.put("once", "second")
            found = json.loads(cluster.ctl(1, "get", "once", "-w", "json"))
        assert found["kvs"][0]["version"] == 1


@pytest.mark.extended
def test_backups_and_the_archive_go_on_when_their_first_endpoint_is_cut_off(
    cluster: FailingCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    connection = [f"--endpoints={','.join(cluster.endpoints)}", ROOT]

    def written() -> int:
        with connect(cluster.endpoints[1:], **LOGIN | {"timeout": 30}) as etcd:
            etcd.get("a")  # waits for a leader
            return etcd.put("a", "b")

    def is_archived(revision: int) -> bool:
        return (
            cli.run("restore", cli.place, "--at", revision, "--to", tmp_path / "none", "--dry-run", "-i", cli.key) == 0
        )

    command = [sys.executable, "-m", "backstay", "archive", cli.place, "--state-dir", cli.state, *connection]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as archive:
        try:
            before = written()
            eventually(lambda: is_archived(before), lambda: cli.err)
            with cluster.failing(0, "cut off"):
                during = written()
                eventually(lambda: is_archived(during), lambda: cli.err)
                last = written()
                assert cli.json("backup", cli.place, *connection)["revision"] == last
        finally:
            archive.terminate()
