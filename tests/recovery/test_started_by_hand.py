"""A store or an etcd that an ordinary user has started by hand comes back with the commands that backstay prints."""

import shlex
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay import errors
from backstay.recover.data_stamp import DataStamp, has_other_data
from tests.support.harness.peers import Peer
from tests.support.hosts.workstation import Workstation, free_port, new_workstation

REFUSED = 9
_DIES = """
import os, sys
from backstay.cli.app import run
def rename(old, new, *, real=os.rename, **options):
    if sys.argv[1]:
        real(old, new, **options)
    if str(new).endswith(sys.argv[1]):
        os.kill(os.getpid(), 9)
import backstay.host.member.data_dir_swap as swap
swap.move = lambda old, new, disk: rename(old, new)
run(["recover", "--yes", *sys.argv[2:]])
"""
"""A recovery that is killed when it has given a directory a name with this end; for "", before it renames any."""


class Store:
    """Has ten keys, and a backup of them."""

    def __init__(self, workstation: Workstation, kind: str, peer: Peer) -> None:
        self.workstation = workstation
        self.data = workstation.home / "default.etcd"
        url = f"http://127.0.0.1:{workstation.port}"
        self.client = f"--endpoints {url}"
        self.command = f"backstay serve --listen-client-urls {url}"
        if kind == "etcd":
            self.command = (
                f"{workstation.user.peer(peer)} --data-dir {self.data} --listen-client-urls {url} --advertise-client-urls {url} "
                f"--listen-peer-urls http://127.0.0.1:{free_port()}"
            )
        if kind == "secured":
            flags = (
                workstation.type("backstay pki init")
                .replace("\\\n", "")
                .replace(":2379", f":{workstation.port}")
                .splitlines()
            )
            self.client = flags[flags.index("etcdctl, backstay:") + 1]
            self.command = f"backstay serve {flags[flags.index('backstay serve:') + 1]} --encryption-config keys.yaml"
            workstation.type("backstay encryption new-key keys.yaml")
        workstation.start(self.command)
        if kind == "secured":
            for line in ("user add root:sesame", "role add root", "user grant-role root root", "auth enable"):
                self.ask(line)
            workstation.user.environment["BACKSTAY_PASSWORD"] = "sesame"
            self.client += " --user root"
        puts = "".join(f"put key-{number} saved\n" for number in range(10))
        workstation.type(f"printf '\n{puts}\n\n' | backstay ctl txn {self.client}")
        workstation.type(f"backstay config init --to backups {self.client}")
        workstation.type("backstay run --now")

    def ask(self, line: str) -> str:
        return self.workstation.type(f"backstay ctl {line} {self.client}")

    def damage(self) -> None:
        self.ask("put late unsaved")
        self.workstation.stop()
        (self.data / "member/snap/db").write_bytes(b"damaged!" * 4096)

    def follow_doctor(self, *, is_running: bool = False) -> None:
        workstation = self.workstation
        workstation.type("backstay doctor", 3, 4)
        recover = workstation.said.rpartition("NEXT:")[2].partition("#")[0].strip() + " --yes"
        if is_running:
            workstation.type(f"{recover} --skip-preflight --cluster-name default", REFUSED)
            workstation.type(workstation.printed("kill "))
        workstation.type(recover)
        workstation.stop()
        workstation.start(workstation.printed("cd "))
        workstation.type(workstation.printed("backstay run"))
        assert "saved" in self.ask("get key-1")


@pytest.fixture
def workstation() -> Iterator[Workstation]:
    with new_workstation() as made:
        yield made


@pytest.mark.parametrize("kind", ["plain", "secured", "etcd"])
def test_the_printed_commands_bring_the_data_back_after_each_accident(
    workstation: Workstation, kind: str, newest_peer: Peer
) -> None:
    store = Store(workstation, kind, newest_peer)
    store.ask("del key-1")
    workstation.type("backstay recover", REFUSED)
    workstation.type(workstation.printed("backstay restore-keys") + " --yes")
    assert "saved" in store.ask("get key-1")

    workstation.stop()
    workstation.type("backstay doctor", 4)
    assert shlex.split(workstation.printed("cd "))[3:] == shlex.split(store.command)
    shutil.rmtree(store.data)
    store.follow_doctor()

    store.damage()
    store.follow_doctor()
    assert "unsaved" in store.ask("get late")

    workstation.stop()
    shutil.rmtree(store.data)
    workstation.start(store.command)
    workstation.type("backstay backup", 3)
    store.follow_doctor(is_running=True)
    assert "unsaved" in store.ask("get late")
    workstation.type("backstay status")


def test_a_store_that_was_started_in_another_directory_gets_its_last_writes_back(
    workstation: Workstation, newest_peer: Peer
) -> None:
    store = Store(workstation, "plain", newest_peer)
    store.ask("put late unsaved")
    workstation.stop()
    workstation.user.run("-c", "import os; os.makedirs('far/away')")
    workstation.start(f"cd far/away && {store.command}")
    store.follow_doctor(is_running=True)
    assert "unsaved" in store.ask("get late")


def test_the_store_of_another_project_on_the_same_port_is_left_alone(
    workstation: Workstation, newest_peer: Peer
) -> None:
    store = Store(workstation, "plain", newest_peer)
    workstation.stop()
    workstation.user.run("-c", "import os; os.mkdir('blog')")
    workstation.start(f"cd blog && {store.command}")
    store.ask("put post unsaved")
    workstation.type(f"cd blog && backstay config init --to backups {store.client}")
    workstation.stop()
    shutil.rmtree(store.data)
    store.follow_doctor()
    assert store.data.exists()
    assert not list(workstation.home.glob("blog/default.etcd.*"))


def test_a_store_whose_working_directory_is_deleted_is_saved_before_it_is_stopped(workstation: Workstation) -> None:
    url = f"http://127.0.0.1:{workstation.port}"
    workstation.user.run("-c", "import os; os.mkdir('work')")
    workstation.start(f"cd work && backstay serve --listen-client-urls {url}")
    workstation.type(f"backstay put color unsaved --endpoints {url}")
    shutil.rmtree(workstation.home / "work")
    assert "Back it up first" in workstation.type(f"backstay doctor --endpoints {url}", 4)


def test_resume_and_rollback_count_the_writes_that_are_only_in_the_log(
    workstation: Workstation, newest_peer: Peer
) -> None:
    store = Store(workstation, "plain", newest_peer)
    workstation.stop()
    assert workstation.user.run("-c", _DIES, "").returncode == -signal.SIGKILL
    workstation.start(store.command)
    store.ask("put meanwhile unsaved")
    workstation.stop()
    assert has_other_data(store.data, DataStamp(), was_empty=True)
    workstation.type("backstay recover --resume", errors.RecoveryOvertaken.kind.exit_status)
    workstation.type(workstation.printed("backstay recover --rollback") + " --yes")
    workstation.type("backstay recover --yes")
    workstation.start(store.command)
    assert "unsaved" in store.ask("get meanwhile")

    store.ask("put afterwards unsaved")
    assert "1 write" in workstation.type("backstay recover --rollback --dry-run")
    workstation.stop()
    assert "1 write" in workstation.type("backstay recover --rollback --dry-run")


@pytest.mark.parametrize("kind", ["plain", "etcd"])
@pytest.mark.parametrize("meanwhile", ["the disk returns", "a client writes"])
def test_a_resumed_restore_of_a_backup_loses_no_more_than_its_plan_has_shown(
    workstation: Workstation, kind: str, meanwhile: str, newest_peer: Peer, tmp_path: Path
) -> None:
    store = Store(workstation, kind, newest_peer)
    store.ask("put late unsaved")
    workstation.stop()
    if meanwhile == "the disk returns":
        store.data.rename(tmp_path / "unmounted")
    assert workstation.user.run("-c", _DIES, "", "--from", "backups@latest").returncode == -signal.SIGKILL
    if meanwhile == "the disk returns":
        (tmp_path / "unmounted").rename(store.data)
    else:
        workstation.start(store.command)
        store.ask("put later unsaved")
        workstation.stop()
    workstation.type("backstay recover --resume", errors.RecoveryOvertaken.kind.exit_status)
    workstation.type(workstation.printed("backstay recover --rollback") + " --yes")
    workstation.start(store.command)
    assert store.ask("get late --prefix").count("unsaved") == (1 if meanwhile == "the disk returns" else 2)


def test_resume_puts_the_last_copy_of_a_removed_directory_in_place(workstation: Workstation, newest_peer: Peer) -> None:
    store = Store(workstation, "plain", newest_peer)
    store.damage()
    assert workstation.user.run("-c", _DIES, "").returncode == -signal.SIGKILL
    shutil.rmtree(store.data)
    workstation.start(store.command)
    store.ask("put first new")
    workstation.stop()
    workstation.type("backstay recover --resume")
    workstation.start(store.command)
    assert "unsaved" in store.ask("get late")


def test_a_store_that_is_not_known_is_not_guessed(workstation: Workstation, newest_peer: Peer) -> None:
    Store(workstation, "plain", newest_peer)
    workstation.stop()
    workstation.type("backstay recover --yes --cluster mistyped", 2)
    workstation.type("backstay recover --yes --data-dir mistyped", errors.InstallationUnclear.kind.exit_status)
    (saved,) = workstation.home.rglob("manual-starts/*.json")
    saved.write_text("[")
    assert "etcd instance that is configured in backstay.toml" in workstation.type("backstay doctor", 4)
    assert "as usual" in workstation.type("backstay recover --yes", errors.NoEtcdFound.kind.exit_status)
    assert not list(workstation.home.glob("default.etcd.*"))


@pytest.mark.parametrize("moved_to", ["Z/member", "default.etcd/member"], ids=["old-data-aside", "new-data-in-place"])
def test_a_killed_recovery_is_resumed_and_rolled_back_but_not_under_a_running_store(
    workstation: Workstation, moved_to: str, newest_peer: Peer
) -> None:
    store = Store(workstation, "plain", newest_peer)
    store.damage()
    assert workstation.user.run("-c", _DIES, moved_to).returncode == -signal.SIGKILL
    workstation.start(store.command)
    workstation.type("backstay recover --resume", REFUSED)
    workstation.stop()
    store.follow_doctor()
    assert "unsaved" in store.ask("get late")

    workstation.type("backstay recover --rollback --yes", REFUSED)
    workstation.stop()
    workstation.type("backstay recover --rollback --yes --cluster-name default")
    assert (store.data / "member/snap/db").read_bytes().startswith(b"damaged!")


def test_force_new_cluster_is_to_be_removed_from_the_command_line(workstation: Workstation, newest_peer: Peer) -> None:
    store = Store(workstation, "etcd", newest_peer)
    workstation.stop()
    workstation.start(f"{store.command} --force-new-cluster")
    workstation.type("backstay recover --at latest --plan", REFUSED)
    assert "remove --force-new-cluster from etcd's command line" in " ".join(workstation.said.split())
