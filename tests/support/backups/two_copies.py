"""A test setup with the repositories `near` and `far`, whose private keys are stored offline. It can also simulate an
attacker who has an old recovery kit.
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.repository.repository import Repository, open_repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.update import put_trust
from backstay.resolve.kits import read_kit_file
from backstay.testing import Etcd
from tests.support.backups.timer_hosts import Said, TimerHosts, timer_hosts

COPIES = ("near", "far")


class TwoCopies:
    """A test setup with two repositories. `kit` and `key` are the paths of the original recovery kit and private key.
    `new_kit` and `new_key` are the paths at which the `replace` method creates their replacements.
    """

    def __init__(self, hosts: TimerHosts, etcd: Etcd) -> None:
        self.hosts = hosts
        self.etcd = etcd
        self.root = hosts.root
        self.safe = self.root / "safe"
        self.kit = self.safe / "recovery-near.txt"
        self.key = self.safe / "operator.key"
        self.new_kit = self.root / "new-keys/recovery-kit.txt"
        self.new_key = self.root / "new-keys/operator.key"

    def set_up(self) -> None:
        places = [word for name in COPIES for word in ("--to", self.root / name)]
        schedule = ("--schedule", f"{(self.hosts.now().hour + 12) % 24:02}:00", "--timezone", "UTC", "--keep-daily", 30)
        self.hosts.must(
            "config", "init", "--endpoints", self.etcd.endpoint, *places, *schedule, "--alert", self.hosts.hook
        )
        self.hosts.config.write_text(re.sub(r"(?m)^state_dir.*", "", self.hosts.config.read_text()))
        self.hosts.configure("watch = false")
        self.safe.mkdir()
        for file in [*self.root.glob("*.key"), *self.root.glob("recovery-*")]:
            file.rename(self.safe / file.name)
        self.hosts.alerts.clear()

    def night(self, host: str = "cp1") -> None:
        """Advance the clock by a day, write a key and take a backup, which uses a new daily key."""
        self.hosts.wait(days=1)
        with self.etcd.client() as client:
            client.kv.put(b"/shop/%d" % self.hosts.now().toordinal(), b"value")
        self.hosts.must("run", "--now", host=host)

    def replace(self, *words: object, host: str = "cp1") -> Said:
        return self.hosts.type("recipient", "replace", "--root-key", self.kit, "--yes", *words, host=host)

    def readable(self, key: Path, name: str) -> list[bool]:
        """Return one boolean per backup in the repository `name`, indicating whether a machine that has only `key` can
        restore it.
        """
        ids = re.findall(r"(?m)^[0-9a-f]{16}-\d+", self.hosts.must("list", self.root / name, host="bare"))
        target = self.root / "restored.db"
        found = []
        for backup in ids:
            said = self.hosts.type("restore", self.root / name, "--at", backup, "--to", target, "-i", key, host="bare")
            found.append(said.status == 0)
            target.unlink(missing_ok=True)
        assert found
        return found

    def opened(self, name: str) -> Repository:
        return open_repository(LocalStore(self.root / name), ())

    def put_old_trust_back(self, name: str, *, further: int) -> None:
        """Simulate an attacker who uses the old recovery kit to undo its replacement.

        The attacker deletes the trust documents (the signed lists of trusted keys) that replaced the kit. The attacker
        then signs new ones with the old kit, each of which adds a recipient. `further` is the number of new documents.
        """
        first = next(trust.number for trust in self.opened(name).trust_history if trust.root)
        for file in sorted((self.root / name).glob("trust/*"))[first - 1 :]:
            file.unlink()
        for number in range(further):
            repository = self.opened(name)
            reader = TrustedRecipient(identity_of(os.urandom(32)).public, f"former-{number}")
            root = read_kit_file(self.kit).keys.root
            put_trust(repository, root, now=self.hosts.now(), recipients=(*repository.trust.recipients, reader))

    @contextmanager
    def away(self, name: str) -> Iterator[None]:
        moved = shutil.move(self.root / name, self.root / f"{name}.away")
        yield
        shutil.move(moved, self.root / name)


@contextmanager
def two_copies(directory: Path) -> Iterator[TwoCopies]:
    """Yield a `TwoCopies` setup that has taken two nightly backups."""
    with Etcd(directory / "disk", in_process=True) as etcd, timer_hosts(directory / "hosts") as hosts:
        copies = TwoCopies(hosts, etcd)
        copies.set_up()
        copies.night()
        copies.night()
        yield copies
