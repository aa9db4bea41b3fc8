"""What happens in a life. An ordinary event is a function; an accident is a block, whose end undoes its outside cause."""

import contextlib
import glob
import json
import os
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from datetime import timedelta

from tests.support.hosts.kubelet import DATA, MANIFESTS
from tests.support.life.client import KINDS, NAMESPACES
from tests.support.life.installation import OLD_FILES, Installation
from tests.support.life.machine import CAPTURED, Machine, eventually, process_tree, read_screen
from tests.support.life.site import NAS, SAFE, SHARE
from tests.support.life.user import KEY, VARIABLES

_NIGHTS = 9
"""More than retention keeps."""


def pass_nights(life: Installation) -> None:
    for _ in range(_NIGHTS):
        life.let_client_write()
        life.user.sleep()


def import_old_files(life: Installation) -> None:
    life.user.type(f"sudo backstay import {OLD_FILES} near")


def add_repository(life: Installation) -> None:
    life.user.type(f"sudo backstay config add --to third={SHARE}/third")
    life.deploy()
    life.user.move_keys_away()


def rotate_encryption_key(life: Installation) -> None:
    """The steps of Kubernetes' manual, with a night after the new key has become the first."""
    cluster = life.cluster
    old, new = cluster.encryption_keys[0], cluster.new_encryption_key()
    for keys in ([old, new], [new, old])[len(cluster.api_machines) == 1 :]:
        cluster.encryption_keys = keys
        cluster.reinstall_api_servers()
    life.user.sleep()
    for secret in life.api_server.call("GET", "/api/v1/secrets")["items"]:
        names = secret["metadata"]
        life.api_server.rewrite(f"{NAMESPACES}/{names['namespace']}/secrets/{names['name']}")
    cluster.encryption_keys = [new]
    cluster.reinstall_api_servers()


def rotate_account_key(life: Installation) -> None:
    life.cluster.add_account_key()
    life.cluster.reinstall_api_servers()


def rotate_backup_keys(life: Installation) -> None:
    """A new operator replaces the old one, and a host gets a new signing key."""
    user, new = life.user, f"{SAFE}/successor.key"
    recipient = life.site.create_key("successor.key")
    machine = life.chance.choice(life.cluster.members)
    for repository, kit in user.kits().items():
        root_key = f"--root-key {kit}"
        user.type(f"sudo backstay recipient add {repository} successor {recipient} {root_key} --identity {KEY}")
        user.type(f"sudo backstay recipient remove {repository} operator {root_key}")
        user.type(f"sudo backstay recipient rotate {repository} {root_key} --writer-key", machine)
    user.type(f"mv {new} {KEY}")


def rotate_credentials(life: Installation) -> None:
    """The four steps of "Change a password or a storage's key" in docs/guide/automation.md, in their order."""
    credentials = life.user.credentials
    life.control_archives("stop")
    if life.setup.has_passwords:
        credentials["BACKSTAY_PASSWORD"] += "-again"
        life.cluster.change_password("root", credentials["BACKSTAY_PASSWORD"])
    if life.setup.far == "bucket":
        life.site.bucket.rotate_key()
        credentials |= life.site.bucket.environment
    for machine in life.cluster.members:
        for name in credentials.keys() - {"AWS_ACCESS_KEY_ID"}:
            life.user.type(f"sudo sed -i 's/^{name}=.*/{name}={credentials[name]}/' {VARIABLES}", machine)
    life.control_archives("start")


def renew_certificates(life: Installation) -> None:
    life.cluster.renew_certificates()


def replace_node(life: Installation) -> None:
    """A new machine joins with kubeadm, an old one leaves, and the user deploys again and revokes the old key."""
    cluster = life.cluster
    old = life.chance.choice(cluster.members[1:])
    cluster.remove(old)
    life.site.destroy(old)
    cluster.join(life.new_machine())
    if cluster.api_machine:
        cluster.reinstall_api_servers()
    life.deploy()
    for repository, kit in life.user.kits().items():
        life.user.type(f"sudo backstay revoke {repository} {old.name} --root-key {kit}")


def defragment(life: Installation) -> None:
    life.user.type("sudo backstay defragment")


def upgrade(life: Installation) -> None:
    """The steps of docs/guide/upgrade.md."""
    life.source = "/opt/tested"
    life.user.checks_footprint = True
    for machine in life.cluster.members:
        machine.install_backstay(life.source)
    life.control_archives("restart")
    life.deploy()
    for machine in life.cluster.members:
        life.user.type("sudo backstay run --test", machine)


def reboot(life: Installation) -> None:
    """One machine after the other is off for eight minutes. Its timer fires again before etcd has started."""
    for machine in life.cluster.members:
        life.site.tell(f"{machine.name} reboots")
        systemd = life.site.systemd[machine.name]
        systemd.systemctl(["stop", "kubelet"])
        machine.do("pkill --signal KILL --exact kube-apiserver || true; pkill --exact etcd")
        alive = "pgrep --exact --runstates D,R,S,T etcd || true"  # a kubelet that is stopped reaps no process
        eventually(lambda on=machine, line=alive: not on.do(line), "etcd does not end")
        life.user.let_timers_fire(2, 2, 2, off=machine)
        life.user.let_timers_fire(2)
        systemd.systemctl(["start", "kubelet"])
        _await_member(life)


def upgrade_members(life: Installation) -> None:
    """As `kubeadm upgrade` does, one machine after the other: each etcd is away for two runs of the timers."""
    for machine in life.cluster.members:
        life.site.tell(f"The etcd of {machine.name} is upgraded")
        manifest = life.cluster.stop(machine, "etcd")
        life.user.let_timers_fire(2, 2)
        machine.write(f"{MANIFESTS}/etcd.yaml", manifest, 0o600)
        _await_member(life)


def _await_member(life: Installation) -> None:
    life.cluster.await_etcd()
    life.cluster.await_api_servers()
    life.let_client_write()
    life.user.let_timers_fire(2)


def lose_share_briefly(life: Installation) -> None:
    """For ten minutes, the NAS is not mounted."""
    for machine in life.cluster.members:
        machine.do(f"mount -t tmpfs -o mode=755 none {NAS}")
    life.user.let_timers_fire(2, 2, 2, 2, 2)
    for machine in life.cluster.members:
        machine.do(f"umount {NAS}")
    life.user.let_timers_fire(2)


def compact_between_runs(life: Installation) -> None:
    """Somebody compacts changes that are not archived yet, so that the archive has a gap."""
    life.user.let_timers_fire(2)
    _delete_and_compact(life)
    life.user.let_timers_fire(2, 2)


def lose_spools(life: Installation) -> None:
    """The batches in the state directories are deleted, and later the whole spools, while etcd compacts."""
    for part in ("runs", ""):
        life.let_client_write()
        life.user.let_timers_fire(2, 2)
        life.site.tell(f"archive-etcd/{part} is deleted on every machine")
        life.control_archives("stop")
        for machine in life.cluster.members:
            machine.do(f"rm -rf /var/lib/backstay/*/archive-etcd/{part}")
        if not part:
            _delete_and_compact(life)
        life.control_archives("start")
        life.user.let_timers_fire(2, 2)


def _delete_and_compact(life: Installation) -> None:
    maps = f"{NAMESPACES}/default/configmaps"
    life.api_server.call("POST", maps, {"metadata": {"name": "passing"}})
    life.api_server.call("DELETE", f"{maps}/passing")
    life.let_client_write()
    revision = json.loads(life.cluster.etcdctl("get nothing -w json"))["header"]["revision"]
    life.site.tell(f"etcd is compacted at revision {revision}")
    life.cluster.etcdctl(f"compact {revision}")


def recover_earlier_state(life: Installation) -> None:
    """The user deliberately goes back by a few minutes, and so gives up changes that are archived."""
    life.let_client_write()
    saved = life.site.now  # the time that the user wants may select either of the next two runs
    life.user.let_timers_fire(2, 2)
    wanted = life.site.now
    for _ in range(2):
        life.let_client_write()
        life.user.let_timers_fire(2)
    user = life.user
    command = f"backstay recover --hosts {user.hosts}" if life.setup.hosts > 1 else "sudo backstay recover"
    with life.client.disaster(allowed_since=saved):
        user.type(f"{command} --at {wanted - timedelta(seconds=1):%Y-%m-%dT%H:%M:%SZ}", with_credentials=True)
        life.require_objects()
    life.let_client_write()
    user.let_timers_fire(2, 2)


def kill_runs(life: Installation) -> None:
    """A run is killed with all its processes, first while it reads etcd, and then in its drill. The timers fire after each kill."""
    machine = life.cluster.members[0]
    for sign in (".part-*", ".part-*/etcd.log"):
        life.site.tell(f"`run --test` is killed as soon as /var/tmp has {sign}")
        with life.user.step("a killed run", is_killed=True):
            _kill_run(machine, sign, life.user.credentials)
        life.user.let_timers_fire(5)


def _kill_run(machine: Machine, sign: str, variables: Mapping[str, str]) -> None:
    run = machine.start(["backstay", "run", "--test"], variables, **CAPTURED)
    while not glob.glob(f"{machine.path('/var/tmp')}/{sign}"):
        assert run.poll() is None, f"the run has ended before its kill: {read_screen(run).text}"
        time.sleep(0.002)
    for number in (signal.SIGSTOP, signal.SIGKILL):  # stopped first, so that none cleans up after another
        for pid in process_tree(run.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
    read_screen(run)


@contextmanager
def deleted_namespace(life: Installation) -> Iterator[None]:
    """With the work of the namespace controller."""
    shop = f"{NAMESPACES}/shop"
    namespace = life.api_server.call("DELETE", shop)
    for kind in KINDS:
        life.api_server.call("DELETE", f"{shop}/{kind}")
    life.api_server.call("PUT", f"{shop}/finalize", namespace | {"spec": {"finalizers": []}})
    life.user.sleep()
    yield


@contextmanager
def cut_off_member(life: Installation) -> Iterator[None]:
    """The member loses its peers for a night, but still reaches the storages."""
    victim = life.chance.choice(life.cluster.members)
    others = [machine.address for machine in life.cluster.members if machine is not victim]
    life.site.tell(f"{victim.name} is cut off")
    victim.do("; ".join(f"ip route add blackhole {address}" for address in others))
    life.cluster.cut_off.add(victim.name)
    life.let_client_write()
    life.user.let_timers_fire(6, 16)
    life.user.sleep()
    yield
    victim.do("; ".join(f"ip route delete blackhole {address}" for address in others))
    life.cluster.cut_off.remove(victim.name)
    life.cluster.await_etcd()
    life.cluster.await_api_servers()


@contextmanager
def storage_away(life: Installation) -> Iterator[None]:
    """For one night, the bucket does not answer, or the NAS is not mounted."""
    with contextlib.ExitStack() as away:
        if life.setup.far == "bucket":
            life.site.bucket.stop()
            away.callback(life.site.bucket.start_on, life.site.bucket.port)
        else:
            for machine in life.cluster.members:
                machine.do(f"mount -t tmpfs -o mode=755 none {NAS}")
                away.callback(machine.do, f"umount {NAS}")
        life.user.sleep()
        yield


@contextmanager
def overwritten_key(life: Installation) -> Iterator[None]:
    """A tool writes another key under the old name, while the API servers go on with the old one in their memory."""
    cluster = life.cluster
    cluster.write_encryption_keys([cluster.new_encryption_key(cluster.encryption_keys[0].split(":")[1])])
    life.user.sleep()
    yield
    cluster.write_encryption_keys(cluster.encryption_keys)


@contextmanager
def filling_disk(life: Installation) -> Iterator[None]:
    """Over two days, a log takes all but a twentieth of etcd's disk."""
    victim = life.chance.choice(life.cluster.members)
    log = victim.path("/var/lib/application.log")
    with log.open("wb") as file:
        for left in (0.4, 0.05):
            disk = os.statvfs(log)
            os.posix_fallocate(
                file.fileno(), log.stat().st_size, int(disk.f_bavail - left * disk.f_blocks) * disk.f_frsize
            )
            life.user.sleep()
    yield
    log.unlink()


@contextmanager
def destroyed_database(life: Installation) -> Iterator[None]:
    """On one member, or on all."""
    members = life.cluster.members
    victims = life.chance.choice([members, [life.chance.choice(members)]])
    manifests = [life.cluster.stop(victim, "etcd") for victim in victims]
    for victim, manifest in zip(victims, manifests, strict=True):
        life.site.tell(f"The database of {victim.name} is destroyed")
        victim.do(f"dd if=/dev/zero of={DATA}/member/snap/db bs=4096 count=16 conv=notrunc status=none")
        victim.write(f"{MANIFESTS}/etcd.yaml", manifest, 0o600)
    life.user.let_timers_fire(6, 16)
    yield


@contextmanager
def lost_member(life: Installation) -> Iterator[None]:
    """One machine of three is lost. The user replaces it as the manual says."""
    cluster, user = life.cluster, life.user
    lost = life.chance.choice(cluster.members)
    life.site.tell(f"{lost.name} is lost")
    cluster.members.remove(lost)
    cluster.stop(lost, "etcd")  # the others miss a silent peer much later
    life.site.destroy(lost)
    cluster.await_disconnect()
    life.let_client_write()
    user.let_timers_fire(6, 16)
    yield
    cluster.members.append(life.new_machine())
    user.type(f"backstay recover --hosts {user.hosts} {user.root_keys('--identity')}", with_credentials=True)
    if cluster.api_machine:
        cluster.reinstall_api_servers()
    user.sleep()
    user.sleep()  # now the others miss its backups too


ORDINARY: dict[str, Callable[[Installation], None]] = {
    "nights": pass_nights,
    "import": import_old_files,
    "new-repository": add_repository,
    "new-encryption-key": rotate_encryption_key,
    "new-account-key": rotate_account_key,
    "new-backup-keys": rotate_backup_keys,
    "new-credentials": rotate_credentials,
    "renewed-certificates": renew_certificates,
    "replaced-node": replace_node,
    "defragmentation": defragment,
    "upgrade": upgrade,
}
MAINTENANCE: dict[str, Callable[[Installation], None]] = {
    "reboots": reboot,
    "rolling-upgrade": upgrade_members,
    "share-away-briefly": lose_share_briefly,
    "archive-gap": compact_between_runs,
    "lost-spools": lose_spools,
    "deliberate-recovery": recover_earlier_state,
}
"""Ordinary events that take many runs of the timers. Only written plans have them."""
BROKEN_BY: dict[str, dict[str, object]] = {
    "storage-away": {"backups_work": False},
    "overwritten-key": {"backups_work": False},
}
"""What the referee cannot see for itself during an accident."""
ACCIDENTS: dict[str, Callable[[Installation], AbstractContextManager[None]]] = {
    "deleted-namespace": deleted_namespace,
    "cut-off-member": cut_off_member,
    "storage-away": storage_away,
    "overwritten-key": overwritten_key,
    "filling-disk": filling_disk,
    "destroyed-database": destroyed_database,
    "lost-machine": lost_member,
}
