"""A test setup in which one etcd is backed up nightly to two destinations: the repository `near` and the plain snapshot
directory `files`.

Backups are identified by the number of the night on which they were taken, starting at 1, so that the two destinations
can be compared.
"""

import json
import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.ledger import digest_of
from backstay.blobs.local import LocalStore
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.fingerprint import fingerprint_of
from backstay.testing import Etcd
from tests.support.backups.kept_keys import acknowledge_keys
from tests.support.backups.timer_hosts import TimerHosts, timer_hosts

PLACES = ("near", "files")
BREAK, NOT_BACK, UNCOMPARED = "history-break", "keys-not-back", "backup-uncompared"


class Seen(NamedTuple):
    """The observed state of one backup destination. `findings` contains the codes of the data loss findings reported
    for it. `held` contains the night numbers of the backups that are protected from deletion by a hold.
    """

    findings: set[str]
    held: set[int]


class BothPlaces:
    """An etcd with two backup destinations. The `run_now` callback takes one night's backups on the given host."""

    def __init__(self, hosts: TimerHosts, etcd: Etcd) -> None:
        self.hosts, self.etcd, self.root = hosts, etcd, hosts.root
        self.run_now: Callable[[str], object] = lambda host: hosts.type("run", "--now", host=host)
        self.recoveries: list[RecoveryRecord] = []
        self._nights: dict[str, int] = {}
        self._night = 0

    def set_up(self) -> None:
        """Create the configuration. The change archive is disabled because plain files do not support it and backstay
        0.8.0 rejects its setting.
        """
        self.hosts.must(
            "config", "init", "--endpoints", self.etcd.endpoint, "--to", self.root / "near", "--schedule", "02:00",
            "--keep-daily", 30, "--no-archive",
        )  # fmt: skip
        (self.root / "files").mkdir()
        recipient = re.findall(r"age1\w+", (self.root / "operator.key").read_text())[0]
        text = re.sub(r"(?m)^state_dir.*", "", self.hosts.config.read_text()).replace('["near"]', '["near", "files"]')
        plain = f'[repositories.files]\nlocation = "{self.root}/files"\nform = "plain"\nrecipients = ["{recipient}"]\n'
        self.hosts.config.write_text(f"{text}\n{plain}")
        self.hosts.configure("watch = false")
        acknowledge_keys(self.hosts.config)

    # --- etcd ---

    def put(self, numbers: Iterable[int]) -> None:
        with self.etcd.client() as client:
            for number in numbers:
                client.kv.put(b"/shop/%d" % number, b"value")

    def delete(self, numbers: Iterable[int]) -> None:
        with self.etcd.client() as client:
            for number in numbers:
                client.kv.delete_range(b"/shop/%d" % number)

    def compact(self) -> None:
        with self.etcd.client() as client:
            client.kv.compact(client.kv.range(b"/").header.revision, physical=True)

    def copy_disk(self, name: str) -> None:
        self.etcd.stop()
        shutil.copytree(self.etcd.data_dir, self.etcd.data_dir.with_name(name))
        self.etcd.start()

    def start_on(self, disk: str | None) -> None:
        """Restart etcd from an earlier copy of its data directory, or from an empty directory if `disk` is `None`."""
        self.etcd.stop()
        shutil.rmtree(self.etcd.data_dir)
        if disk is not None:
            shutil.copytree(self.etcd.data_dir.with_name(disk), self.etcd.data_dir)
        self.etcd.start()

    def recover(self, disk: str) -> None:
        """Simulate a recovery in which the operator deliberately discards all existing backups as sources. etcd is
        restarted from `disk`, an earlier copy of its data directory.
        """
        self.start_on(disk)
        files = examine(Destination(LocalStore(self.root / "files"))).backups
        seen = (*self._backups("near"), *(digest_of(file.record) for file in files))
        record = RecoveryRecord.of(seen, member=f"{self._night:x}", source_revision=1, raised_to=1, keys=0)
        self.recoveries.append(replace(record, given_up=seen))

    # --- the hosts ---

    def admit(self, host: str) -> None:
        self.hosts.must("admit", "near", "--writer", host, "--root-key", *self.root.glob("recovery-*"), host=host)

    def night(self, host: str = "cp1") -> None:
        self.hosts.wait(days=1)
        said = self.run_now(host)
        assert self.count_night() == set(PLACES), said

    def count_night(self) -> set[str]:
        """Start the next simulated night and assign its number to any new backups. Return the destinations that have a
        new backup.
        """
        self._night += 1
        new = {place: self._backups(place) - self._nights.keys() for place in PLACES}
        self._nights |= {name: self._night for names in new.values() for name in names}
        return {place for place, names in new.items() if names}

    def lose_fingerprints(self) -> None:
        shutil.rmtree(self.root / "cp1/history")
        for memory in self.root.glob("cp1/*/point-*"):
            memory.unlink()

    @contextmanager
    def trial(self) -> Iterator[None]:
        """Restore the hosts and backup destinations to their initial state when the block exits."""
        nights = self._night, dict(self._nights)
        with self.reverted("."):
            yield
        self._night, self._nights = nights
        os.chdir(self.root)

    @contextmanager
    def reverted(self, directory: str = "cp1") -> Iterator[None]:
        """Restore a host's state directory, or another directory, to its initial contents when the block exits."""
        saved = shutil.copytree(self.root / directory, self.root.with_name("saved"))
        yield
        shutil.rmtree(self.root / directory)
        saved.rename(self.root / directory)

    def accept(self) -> None:
        self.hosts.must("hold", "remove", "--reason", "intended")

    # --- the result ---

    def expect(self, *findings: str, held: Iterable[int] = ()) -> None:
        """Assert that both destinations have exactly these findings about data loss and these retention holds."""
        seen = self.seen()
        assert seen == dict.fromkeys(PLACES, Seen(set(findings), set(held))), f"night {self._night}: {seen}"

    def seen(self) -> dict[str, Seen]:
        (status,) = json.loads(self.hosts.type("status", "-o", "json").out)
        losses = [found for found in status["findings"] if found["code"] in (BREAK, NOT_BACK, UNCOMPARED)]
        return {
            place: Seen({found["code"] for found in losses if found["subject"] == place}, self.held(place))
            for place in PLACES
        }

    def held(self, place: str) -> set[int]:
        if place == "files":
            return {self._nights[file.stem] for file in self.root.glob("files/*.hold")}
        holds = json.loads(self.hosts.must("hold", "list", place, "-o", "json"))
        return {self._nights[backup] for hold in holds for backup in hold["points"]}

    def _backups(self, place: str) -> set[str]:
        if place == "files":
            return {file.stem for file in self.root.glob("files/*.json") if file.with_suffix("").exists()}
        return {backup["id"] for backup in json.loads(self.hosts.must("list", place, "-o", "json"))}


@contextmanager
def both_places(directory: Path) -> Iterator[BothPlaces]:
    """Yield a test setup in which etcd is configured to be backed up to both a repository and a plain snapshot
    directory. etcd contains the keys 0 to 19, and no backups have been taken yet.
    """
    with (
        Etcd(directory / "disk", in_process=True) as etcd,
        timer_hosts(directory / "hosts") as hosts,
        mock.patch("backstay.cluster.etcd_binary.USUAL_PLACES", ()),
        mock.patch(
            "backstay.backups.create.changed_records.fingerprint_of",
            lambda *store: replace(fingerprint_of(*store), recoveries=tuple(places.recoveries)),
        ),
    ):
        places = BothPlaces(hosts, etcd)
        places.put(range(20))
        places.set_up()
        yield places
