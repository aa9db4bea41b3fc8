"""The events of the lifecycle test. A routine event is a function, and an incident is a context manager that removes
its external cause on exit.
"""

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
"""The number of nights to simulate. It is larger than the number of daily backups that the retention policy keeps."""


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
    """Rotate the encryption key as the Kubernetes documentation describes, with a nightly backup after the new key
    becomes the primary key.
    """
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
    """Replace the operator's private key with a successor's key, and rotate one host's signing key."""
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
    """Rotate the etcd password and storage access key by following the four steps in docs/guide/automation.md."""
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
    """Replace a control-plane node using kubeadm, then redeploy backstay and revoke the old node's key."""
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
    """Upgrade backstay by following docs/guide/upgrade.md."""
    life.source = "/opt/tested"
    life.user.checks_footprint = True
    for machine in life.cluster.members:
        machine.install_backstay(life.source)
    life.control_archives("restart")
    life.deploy()
    for machine in life.cluster.members:
        life.user.type("sudo backstay run --test", machine)


def reboot(life: Installation) -> None:
    """Reboot the machines one at a time, with eight minutes of downtime each. A machine's timer fires before its etcd
    has started.
    """
    for machine in life.cluster.members:
        life.site.tell(f"{machine.name} reboots")
        systemd = life.site.systemd[machine.name]
        systemd.systemctl(["stop", "kubelet"])
        machine.do("pkill --signal KILL --exact kube-apiserver || true; pkill --exact etcd")
        # Ignore zombies, because a stopped kubelet does not reap its children.
        alive = "pgrep --exact --runstates D,R,S,T etcd || true"
        eventually(lambda on=machine, line=alive: not on.do(line), "etcd does not end")
        life.user.let_timers_fire(2, 2, 2, off=machine)
        life.user.let_timers_fire(2)
        systemd.systemctl(["start", "kubelet"])
        _await_member(life)


def upgrade_members(life: Installation) -> None:
    """Simulate a rolling `kubeadm upgrade`, in which each etcd member is down for two scheduled runs."""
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
    """Make the NAS mount unavailable for ten minutes."""
    for machine in life.cluster.members:
        machine.do(f"mount -t tmpfs -o mode=755 none {NAS}")
    life.user.let_timers_fire(2, 2, 2, 2, 2)
    for machine in life.cluster.members:
        machine.do(f"umount {NAS}")
    life.user.let_timers_fire(2)


def compact_between_runs(life: Installation) -> None:
    """Compact changes that have not been archived yet, which leaves a gap in the change archive."""
    life.user.let_timers_fire(2)
    _delete_and_compact(life)
    life.user.let_timers_fire(2, 2)


def lose_spools(life: Installation) -> None:
    """Simulate two losses of the local queue of archive batches (the spool) on every machine. The first deletes only
    the batches. The second deletes the whole directory and compacts etcd before archiving resumes.
    """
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
    """Deliberately restore the cluster to a few minutes earlier, discarding changes that are already archived."""
    life.let_client_write()
    saved = life.site.now  # Restoring to `wanted` may yield the state at either of the next two runs.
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
    """Kill `run --test` and all of its processes, first while it reads etcd and then during its restore test. The
    timers fire after each kill.
    """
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
    # Send SIGSTOP first, so that no process can clean up after another.
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in process_tree(run.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
    read_screen(run)


@contextmanager
def deleted_namespace(life: Installation) -> Iterator[None]:
    """Delete the `shop` namespace and its objects, doing the namespace controller's work manually."""
    shop = f"{NAMESPACES}/shop"
    namespace = life.api_server.call("DELETE", shop)
    for kind in KINDS:
        life.api_server.call("DELETE", f"{shop}/{kind}")
    life.api_server.call("PUT", f"{shop}/finalize", namespace | {"spec": {"finalizers": []}})
    life.user.sleep()
    yield


@contextmanager
def cut_off_member(life: Installation) -> Iterator[None]:
    """Partition one member from its peers for a night, while it can still reach the backup storage."""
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
    """Make the bucket or the NAS mount unavailable for one night."""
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
    """Overwrite the encryption key with a different key of the same name, while the API servers keep using the old key
    from memory.
    """
    cluster = life.cluster
    cluster.write_encryption_keys([cluster.new_encryption_key(cluster.encryption_keys[0].split(":")[1])])
    life.user.sleep()
    yield
    cluster.write_encryption_keys(cluster.encryption_keys)


@contextmanager
def filling_disk(life: Installation) -> Iterator[None]:
    """Grow a log file over two days until only 5% of etcd's disk is free."""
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
    """Corrupt the database on either one member or all members."""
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
    """Destroy one of three machines, then replace it as the manual describes."""
    cluster, user = life.cluster, life.user
    lost = life.chance.choice(cluster.members)
    life.site.tell(f"{lost.name} is lost")
    cluster.members.remove(lost)
    cluster.stop(lost, "etcd")  # Stop etcd first, because peers take much longer to detect a silent disappearance.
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
    user.sleep()  # By the second night, the other hosts also notice that the lost machine takes no backups.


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
"""Routine events that span many scheduled runs. They are only used in explicitly written plans, not in generated ones."""
BROKEN_BY: dict[str, dict[str, object]] = {
    "storage-away": {"backups_work": False},
    "overwritten-key": {"backups_work": False},
}
"""The effects of incidents that the test declares to the output checker (`tests.support.referee`) instead of observing them."""
ACCIDENTS: dict[str, Callable[[Installation], AbstractContextManager[None]]] = {
    "deleted-namespace": deleted_namespace,
    "cut-off-member": cut_off_member,
    "storage-away": storage_away,
    "overwritten-key": overwritten_key,
    "filling-disk": filling_disk,
    "destroyed-database": destroyed_database,
    "lost-machine": lost_member,
}
