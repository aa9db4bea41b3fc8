"""Rolls backups of real etcds forward with wrecks of their own data directories, and with those of other clusters.

Each function is one history, or one pair of histories, and checks several cases: a backup with a wreck. It returns how they ended.
"""

import contextlib
import io
import random
import re
import shutil
import tempfile
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

from backstay import errors
from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from backstay.formats import requests, schema
from backstay.formats.mvcc import Record
from backstay.snapshot import roll_forward
from backstay.snapshot.opened import OpenedStore, open_directory, open_file
from backstay.snapshot.restore import examine
from backstay.snapshot.roll_forward import RollForward
from backstay.snapshot.roll_forward.report import Ending
from backstay.store.durable.wal_replay import consistent_index
from backstay.telemetry import SilentProgress
from tests.support.etcd.etcd_lives import QUICK, Driver, Event, Life, Step, live, script
from tests.support.etcd.etcd_process import EtcdCluster, EtcdProcess, free_ports
from tests.support.etcd.wrecked_directories import Original, Wreck
from tests.support.harness.peers import Peer

STEPS = 80
_MOST_OVERLAP = 12

_TOO_LITTLE_OVERLAP = (
    "the WAL does not contain any writes from before the backup",
    "have too little distinctive data in common",
    "the WAL belongs to a restored cluster",
    "because the backup comes from etcd 3.4",
    "the WAL contains writes from before the backup was taken, but",
)
"""The only reasons for which a backup may be refused with the undamaged log of its own cluster."""
_NOT_REACHED = (
    "but the WAL ends at entry",
    "but the WAL does not start until",
    "the WAL has no readable",
    "the backup does not record",
)


def own_history(peer: Peer, place: Path, seed: int, wrecks: int = 1) -> Counter[str]:
    """One random history. Each of its backups is rolled forward with so many different `wrecks` of its data directory."""
    chosen, endings = random.Random(seed), Counter[str]()
    flags = [f"--snapshot-count={chosen.choice((20, 100_000))}"]
    if chosen.random() < 0.1:
        flags.append(f"--quota-backend-bytes={chosen.randint(40_000, 120_000)}")
    with tempfile.TemporaryDirectory(dir=place) as folder:
        life = live(EtcdProcess(peer, Path(folder, "data"), extra_args=(*QUICK, *flags)), script(chosen, STEPS))
        original = Original(life.directory)
        for number, path in enumerate(life.backups * wrecks):
            wreck = Wreck.random(chosen) if number else Wreck(database="none")
            with open_file(path) as backup:
                index = consistent_index(backup.database)
                # The first case has etcd's own files.
                directory = (
                    original.wreck(Path(folder, str(number)), wreck, chosen, keeps=index) if number else life.directory
                )
                endings[
                    _own_case(life, backup, directory, wreck, f"{peer}, seed {seed}, backup {number}, {wreck}")
                ] += 1
        # No backup is taken for a foreign database if it is put beside its own log.
        shutil.copy(chosen.choice(life.backups), life.directory / "member/snap/db")
        open_directory(life.directory).close()
    return endings


def every_purge(peer: Peer, place: Path, steps: Sequence[Step]) -> Counter[str]:
    """Each backup of one history is rolled forward with every end of the log, and without a database that could show a mistake."""
    endings, wreck = Counter[str](), Wreck("none", "missing", is_purged=True)
    with tempfile.TemporaryDirectory(dir=place) as folder:
        life = live(EtcdProcess(peer, Path(folder, "data"), extra_args=QUICK), steps)
        original = Original(life.directory)
        for path in life.backups:
            with open_file(path) as backup:
                index = consistent_index(backup.database)
                for first in range(max(2, index - _MOST_OVERLAP), index + 1):
                    directory = original.wreck(
                        Path(folder, "wreck"), wreck, random.Random(0), keeps=first, purges=first
                    )
                    endings[_own_case(life, backup, directory, wreck, f"{peer}, {path.name}, log from {first}")] += 1
                    shutil.rmtree(directory)
    return endings


def _own_case(life: Life, backup: OpenedStore, directory: Path, wreck: Wreck, case: str) -> str:
    try:
        store, rolled = _rolled(backup, directory)
    except errors.RollForwardUnproven as problem:
        is_weak = any(reason in problem.why for reason in _TOO_LITTLE_OVERLAP)
        # A backup of 3.4 may have the leases and alarms of later entries, and only these entries can show that.
        is_weak |= (
            life.version.startswith("3.4") and wreck.log != "none" and "is inconsistent with the backup" in problem.why
        )
        # A restore stores a term, which 3.4 never updates. In its first seconds, the cluster has no version that would show this.
        has_no_version = backup.item(schema.CLUSTER, schema.CLUSTER_VERSION) is None
        is_weak |= life.version.startswith("3.4") and has_no_version and "but term 1 in the backup" in problem.why
        assert is_weak or any(reason in problem.why for reason in _NOT_REACHED), f"{case}: {problem.why}"
        assert wreck.log != "none" or not consistent_index(backup.database) or is_weak, f"{case}: {problem.why}"
        return "refused: too little overlap" if is_weak else "refused: the log does not reach the backup"
    with store:
        assert store.revision == rolled.revision and life.has_had(store), f"{case}: {rolled}"
        examine(store, skip_hash_check=False, progress=SilentProgress())
        if wreck.log == "none" and rolled.ending is not Ending.UNUSABLE:
            assert rolled.is_complete and rolled.revision == life.revision, f"{case}: {rolled}"
            with open_file(life.last) as last:
                assert _tables(store) == _tables(last), case
    return rolled.ending.value


def _rolled(
    backup: OpenedStore, directory: Path, *, adopt_log: bool = False, archive: Iterable[Record] = ()
) -> tuple[OpenedStore, RollForward]:
    with roll_forward.open_log(directory) as log:
        return roll_forward.open_rolled(backup, log, directory.parent, adopt_log=adopt_log, archive=archive)


def _tables(store: OpenedStore) -> list[object]:
    """What HashKV does not cover. Passwords are left out, because the log of etcd 3.4 does not have their hashes."""
    users = [replace(schema.decode_user(value), password=b"") for _, value in store.bucket_items(schema.AUTH_USERS)]
    names = (schema.LEASE, schema.ALARM, schema.MEMBERS, schema.MEMBERS_REMOVED)
    is_enabled = store.item(schema.AUTH, schema.AUTH_ENABLED) == b"\1"
    return [
        users,
        is_enabled,
        dict(store.bucket_items(schema.AUTH_ROLES)),
        *(sorted(dict(store.bucket_items(name))) for name in names),
    ]


# --- backups and logs that do not belong together ---

STRANGERS = (
    "similar",
    "similar and plain",
    "restored and repeated",
    "periodic",
    "other",
    "restored and continued",
    "restored and periodic",
)


def strangers(peer: Peer, place: Path, seed: int, kind: str, *, is_unwitnessed: bool = False) -> Counter[str]:
    """Two clusters with equal ids. Every backup of each is paired with wrecks of the other's data directory.

    Two histories cannot be told apart if they differ only in a part of which nothing is left. So a wreck keeps either its
    database, or the entry at which the scripts begin to differ; except for periodic writes, which must never count as a proof.
    With `is_unwitnessed`, every wreck has its whole log and no database.
    """
    chosen = random.Random(seed)
    with tempfile.TemporaryDirectory(dir=place) as folder:
        lives = _two_lives(peer, Path(folder), kind, chosen)
        endings = Counter[str]()
        for ours, theirs in (lives, lives[::-1]):
            original = Original(theirs.directory)
            for path, _ in product(ours.backups, range(3)):
                wreck = Wreck.random(chosen)
                if is_unwitnessed:
                    wreck = Wreck("none", "missing", is_purged=False)
                elif kind in ("similar", "restored and repeated") and (wreck.is_purged or wreck.log != "none"):
                    wreck = replace(wreck, database="none")
                elif kind == "similar and plain":
                    wreck = Wreck(chosen.choice(("none", "cut", "torn")), "missing", is_purged=True)
                with open_file(path) as backup:
                    keeps = (
                        3
                        if kind == "similar and plain"
                        else min(consistent_index(backup.database), original.last_index)
                    )
                    directory = original.wreck(Path(folder, "wreck"), wreck, chosen, keeps=keeps)
                    endings[
                        _foreign_case(lives, backup, directory, f"{peer}, seed {seed}, {kind}, {path.name}, {wreck}")
                    ] += 1
                shutil.rmtree(directory)
        for path in (
            lives[1].backups if kind.startswith("restored") else ()
        ):  # a restored cluster still accepts its own log
            with open_file(path) as backup:
                _own_case(
                    lives[1],
                    backup,
                    lives[1].directory,
                    Wreck(database="none"),
                    f"{peer}, seed {seed}, {kind}, {path.name}",
                )
    return endings


def _two_lives(peer: Peer, folder: Path, kind: str, chosen: random.Random) -> tuple[Life, Life]:
    client_port, peer_port = free_ports(2)

    def life_of(name: str, steps: Sequence[Step]) -> Life:
        return live(
            EtcdProcess(peer, folder / name, client_port=client_port, peer_port=peer_port, extra_args=QUICK), steps
        )

    first, second = script(chosen, STEPS), script(chosen, STEPS)
    if kind == "similar and plain":
        first = [
            requests.Put(b"start", b"1"),
            *(step for step in first if not _is_event(step, "compact", "auth", "alarm")),
        ]
    if kind.startswith("similar"):
        second = list(first)
        puts = [number for number, step in enumerate(first) if number and isinstance(step, requests.Put)]
        second[chosen.choice(puts)] = chosen.choice((requests.Put(b"other", b"1"), requests.DeleteRange(b"nothing")))
    elif kind.endswith("periodic"):
        period = [
            requests.Put(b"beat-%d" % chosen.randrange(2), b"%d" % number) for number in range(chosen.randint(1, 3))
        ]
        beats: list[Step] = [*period * 8, ("backup", 0)] * 3
        first, second = (
            [requests.Put(b"name", name), ("backup", 0), *beats, *period * 8] for name in (b"first", b"second")
        )
    one = life_of("one", first)
    if kind.startswith("restored"):
        number = chosen.randrange(len(one.backups))
        url = f"http://127.0.0.1:{peer_port}"
        words = ["snapshot", "restore", str(one.backups[number]), f"--data-dir={folder / 'two'}", "--clear-alarms"]
        words += [f"--initial-cluster=default={url}", f"--initial-advertise-peer-urls={url}"]
        with contextlib.redirect_stdout(io.StringIO()):
            assert (
                run([*words, *chosen.choice((["--keep-revision"], ["--bump-revision=1000", "--mark-compacted"]))], {})
                == 0
            )
        if kind == "restored and repeated":
            second = first
        elif kind == "restored and continued":
            second = [*first[[at for at, step in enumerate(first) if step == ("backup", 0)][min(number, 3)] :], *second]
        elif kind == "restored and periodic":
            second = first[2:]
    return one, life_of("two", second)


def _foreign_case(
    lives: Sequence[Life],
    backup: OpenedStore,
    directory: Path,
    case: str,
    *,
    adopt_log: bool = False,
    archive: Iterable[Record] = (),
) -> str:
    try:
        store, rolled = _rolled(backup, directory, adopt_log=adopt_log, archive=archive)
    except errors.RollForwardUnproven as problem:
        return "refused: " + re.sub(r"\b[0-9a-f]*\d[0-9a-f]*\b", "N", problem.why.partition(": 00")[0])
    with store:
        assert any(life.has_had(store) for life in lives), f"{case}: {rolled}"
    return "a state that a cluster had"


def overwritten_tail(peer: Peer, place: Path, seed: int) -> Counter[str]:
    """A leader that is cut off logs writes that nobody acknowledges. The other two elect a new leader, and write other entries.

    Their backups are paired with the old leader's directory: as it was then, and after the new leader has overwritten its tail.
    """
    chosen, endings = random.Random(seed), Counter[str]()
    flags = (*QUICK, "--heartbeat-interval=50", "--election-timeout=500")
    with tempfile.TemporaryDirectory(dir=place) as folder, EtcdCluster(peer, Path(folder), extra_args=flags) as cluster:
        life = Life(peer.version, Path(folder))
        old, *others = _leader_first(cluster.members.values())
        # Restarts and learners would disturb the elections, and the archive must keep every record.
        steps = [
            step
            for step in script(chosen, STEPS, backups=8)
            if not _is_event(step, "restart", "member", "compact", "auth")
        ]
        with Driver(old, life) as driver:
            driver.run(steps[: len(steps) // 2])
            for other in others:
                other.kill()
            driver.propose_in_vain(
                [requests.Put(b"a", b"in vain %d" % number) for number in range(chosen.randint(5, 40))]
            )
            old.kill()
        stale, common, common_revision = Original(old.data_dir), len(life.backups), life.revision
        for other in others:
            other.launch()
        with Driver(_leader_first([other.wait_ready() for other in others])[0], life) as driver:
            driver.run(steps[len(steps) // 2 :])
            old.start()
            driver.end()
        cluster.kill()
        with open_file(life.last) as archive:
            for (number, path), original, adopt_log in product(
                enumerate(life.backups), (stale, Original(old.data_dir)), (False, True)
            ):
                wreck = Wreck.random(chosen)
                with open_file(path) as backup:
                    keeps = min(consistent_index(backup.database), original.last_index)
                    directory = original.wreck(Path(folder, "wreck"), wreck, chosen, keeps=keeps)
                    # To adopt a tail is the user's decision. Only a later backup or the archive can show that it is wrong.
                    # A backup of 3.4 counts as later only after a write, because it has neither the new term nor the new index.
                    is_later = backup.revision > common_revision if peer.release < (3, 5) else number >= common
                    later = archive.records(backup.revision) if adopt_log and not is_later else ()
                    case = f"{peer}, seed {seed}, {path.name}, {wreck}, adopt_log={adopt_log}"
                    endings[_foreign_case([life], backup, directory, case, adopt_log=adopt_log, archive=later)] += 1
                shutil.rmtree(directory)
    return endings


def _is_event(step: Step, *events: Event) -> bool:
    return isinstance(step, tuple) and step[0] in events


def _leader_first(members: Iterable[EtcdProcess]) -> list[EtcdProcess]:
    def follows(member: EtcdProcess) -> bool:
        with Client(ConnectionOptions.of([member.endpoint])) as client:
            return not client.maintenance.status().is_leader

    return sorted(members, key=follows)
