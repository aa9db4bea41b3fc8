"""A store or an etcd that an ordinary user has started by hand comes back with the commands that backstay prints."""

from __future__ import annotations

import shlex
import shutil
import signal
from collections.abc import Iterator

import pytest

from tests.support.harness.peers import Peer
from tests.support.hosts.laptop import Laptop, free_port, new_laptop

REFUSED = 9
_DIES = """
import os, sys
from backstay.cli.app import run
def rename(old, new, *, real=os.rename, **options):
    real(old, new, **options)
    if str(new).endswith(sys.argv[1]):
        os.kill(os.getpid(), 9)
import backstay.host.member.data_dir_swap as swap
swap.move = lambda old, new, disk: rename(old, new)
run(["recover", "--yes"])
"""
"""A recovery that is killed when it has given a directory a name with this end."""


class Store:
    """Has ten keys, and a backup of them."""

    def __init__(self, laptop: Laptop, kind: str, peer: Peer) -> None:
        self.laptop = laptop
        self.data = laptop.home / "default.etcd"
        url = f"http://127.0.0.1:{laptop.port}"
        self.client = f"--endpoints {url}"
        self.command = f"backstay serve --listen-client-urls {url}"
        if kind == "etcd":
            self.command = (
                f"{laptop.user.peer(peer)} --data-dir {self.data} --listen-client-urls {url} --advertise-client-urls {url} "
                f"--listen-peer-urls http://127.0.0.1:{free_port()}"
            )
        if kind == "secured":
            flags = (
                laptop.type("backstay pki init").replace("\\\n", "").replace(":2379", f":{laptop.port}").splitlines()
            )
            self.client = flags[flags.index("etcdctl, backstay:") + 1]
            self.command = f"backstay serve {flags[flags.index('backstay serve:') + 1]} --encryption-config keys.yaml"
            laptop.type("backstay encryption new-key keys.yaml")
        laptop.start(self.command)
        if kind == "secured":
            for line in ("user add root:sesame", "role add root", "user grant-role root root", "auth enable"):
                self.ask(line)
            laptop.user.environment["BACKSTAY_PASSWORD"] = "sesame"
            self.client += " --user root"
        puts = "".join(f"put key-{number} saved\n" for number in range(10))
        laptop.type(f"printf '\n{puts}\n\n' | backstay ctl txn {self.client}")
        laptop.type(f"backstay config init --to backups {self.client}")
        laptop.type("backstay run --now")

    def ask(self, line: str) -> str:
        return self.laptop.type(f"backstay ctl {line} {self.client}")

    def damage(self) -> None:
        self.ask("put late unsaved")
        self.laptop.stop()
        (self.data / "member/snap/db").write_bytes(b"damaged!" * 4096)

    def follow_doctor(self, *, is_running: bool = False) -> None:
        laptop = self.laptop
        laptop.type("backstay doctor", 3, 4)
        recover = laptop.said.rpartition("NEXT:")[2].partition("#")[0].strip() + " --yes"
        if is_running:
            laptop.type(f"{recover} --skip-preflight --cluster-name default", REFUSED)
            laptop.type(laptop.printed("kill "))
        laptop.type(recover)
        laptop.stop()
        laptop.start(laptop.printed("cd "))
        laptop.type(laptop.printed("backstay run"))
        assert "saved" in self.ask("get key-1")


@pytest.fixture
def laptop() -> Iterator[Laptop]:
    with new_laptop() as made:
        yield made


@pytest.mark.parametrize("kind", ["plain", "secured", "etcd"])
def test_the_printed_commands_bring_the_data_back_after_each_accident(
    laptop: Laptop, kind: str, newest_peer: Peer
) -> None:
    store = Store(laptop, kind, newest_peer)
    store.ask("del key-1")
    laptop.type("backstay recover", REFUSED)
    laptop.type(laptop.printed("backstay restore-keys") + " --yes")
    assert "saved" in store.ask("get key-1")

    laptop.stop()
    laptop.type("backstay doctor", 4)
    assert shlex.split(laptop.printed("cd "))[3:] == shlex.split(store.command)
    shutil.rmtree(store.data)
    store.follow_doctor()

    store.damage()
    store.follow_doctor()
    assert "unsaved" in store.ask("get late")

    laptop.stop()
    shutil.rmtree(store.data)
    laptop.start(store.command)
    laptop.type("backstay backup", 3)
    store.follow_doctor(is_running=True)
    assert "unsaved" in store.ask("get late")
    laptop.type("backstay status")


@pytest.mark.parametrize("moved_to", ["Z", "default.etcd"], ids=["old-data-aside", "new-data-in-place"])
def test_a_killed_recovery_is_resumed_and_rolled_back_but_not_under_a_running_store(
    laptop: Laptop, moved_to: str, newest_peer: Peer
) -> None:
    store = Store(laptop, "plain", newest_peer)
    store.damage()
    assert laptop.user.run("-c", _DIES, moved_to).returncode == -signal.SIGKILL
    laptop.start(store.command)
    laptop.type("backstay recover --resume", REFUSED)
    laptop.stop()
    store.follow_doctor()
    assert "unsaved" in store.ask("get late")

    laptop.type("backstay recover --rollback --yes", REFUSED)
    laptop.stop()
    laptop.type("backstay recover --rollback --yes --cluster-name default")
    assert (store.data / "member/snap/db").read_bytes().startswith(b"damaged!")
