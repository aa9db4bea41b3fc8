"""Ordinary faults of each link that a request needs: kubectl, API server, quorum, member, process, disk and host.

A fault is injected in up to three phases: while the cluster is healthy, while its program is stopped, and after that has started.
"""

import contextlib
import enum
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass, field

import trustme

from backstay.errors import BackstayError
from tests.outages.cluster import Cluster
from tests.outages.hosts import API_SERVER, ETCD, QUOTA_MIB, Host, manifest_of
from tests.support.hosts.kubelet import DATA, PKI
from tests.support.life.machine import eventually

_SECOND_DISK = "/dev/shm/sdb1"
_FILLER = "/var/lib/exports/dump.tar"


class Repair(enum.IntEnum):
    """The repairs, from the smallest. From JOIN on, a member gets other data."""

    START = enum.auto()
    CORRECT = enum.auto()
    JOIN = enum.auto()
    RESTORE = enum.auto()
    REBUILD = enum.auto()


@dataclass
class Victim:
    """The host of a fault. `earlier` has what the fault has replaced."""

    cluster: Cluster
    host: Host
    earlier: dict[str, str | None] = field(default_factory=dict)

    def do(self, line: str) -> str:
        return self.host.machine.do(line)


Action = Callable[[Victim], object]


@dataclass(frozen=True, kw_only=True)
class Fault:
    """`causes` name the fault. Where a cause stands for many faults, the screen must also match `clue`.

    `by_hand` is what a person does who is told of the fault. Two faults of one host never touch the same of its `parts`.
    `smallest` is for a member whose cluster has a majority without it.
    """

    causes: tuple[str, ...]
    clue: str = ""
    smallest: Repair
    parts: str
    program: str = ETCD
    prepare: Action | None = None
    """Before the host boots."""
    while_healthy: Action | None = None
    while_stopped: Action | None = None
    stays_stopped: bool = False
    afterwards: Action | None = None
    by_hand: Action | None = None
    destroys_keys: bool = False
    installations: tuple[str, ...] = ("kubeadm", "systemd")
    sizes: tuple[int, ...] = (1, 3)
    hosts: tuple[str, ...] = ("cp1", "cp2", "cp3")
    is_of_cluster: bool = False
    """Whether all members have the fault, so that a screen need not name a host."""


def _shell(line: str) -> Action:
    return lambda victim: victim.do(line)


def _then_restart(action: Action, program: str = ETCD) -> Action:
    def act(victim: Victim) -> None:
        victim.host.stop(program)
        action(victim)
        victim.host.start(program)

    return act


def _wrong_flag(
    program: str, name: str, change: Callable[[str], str], *causes: str, clue: str = "", **more: object
) -> Fault:
    def inject(victim: Victim) -> None:
        right = victim.earlier[name] = victim.host.flag(program, name)
        victim.host.set_flag(program, name, change(right or ""))

    def correct(victim: Victim) -> None:
        victim.host.set_flag(program, name, victim.earlier[name])

    fields = {"parts": f"{program}-{name}", **_on(program), **more}
    return Fault(
        causes=causes,
        clue=clue,
        smallest=Repair.CORRECT,
        while_stopped=inject,
        by_hand=_then_restart(correct, program),
        **fields,
    )


def _bad_certificate(use: str, program: str, spoil: Action, cause: str, **more: object) -> Fault:
    return Fault(
        causes=(cause,),
        smallest=Repair.CORRECT,
        parts=f"{program}-certificate",
        while_stopped=spoil,
        by_hand=_then_restart(lambda victim: victim.host.issue(use), program),
        **_on(program),
        **more,
    )


def _expired(use: str, program: str) -> Fault:
    return _bad_certificate(use, program, lambda victim: victim.host.issue(use, days=-1), "certificate-expired")


def _moved_manifest(program: str, *causes: str, clue: str = "") -> Fault:
    moved = f"/etc/kubernetes/{program}.yaml"
    return Fault(
        causes=causes,
        clue=clue,
        smallest=Repair.START,
        parts=f"{program}-file",
        while_stopped=_shell(f"mv {manifest_of(program)} {moved}"),
        by_hand=_shell(f"mv {moved} {manifest_of(program)}"),
        installations=("kubeadm",),
        **_on(program),
    )


def _stopped_unit(program: str, cause: str, clue: str = "") -> Fault:
    return Fault(
        causes=(cause,),
        clue=clue,
        smallest=Repair.START,
        parts=f"{program}-supervisor",
        while_stopped=lambda victim: None,
        stays_stopped=True,
        by_hand=lambda victim: victim.host.start(program),
        installations=("systemd",),
        **_on(program),
    )


def _on(program: str) -> dict[str, object]:
    return {"program": program, "hosts": ("cp1",)} if program == API_SERVER else {}


def _stop_kubelet(victim: Victim) -> None:
    """As after a reboot with a kubelet that is not enabled."""
    victim.host.systemctl("stop kubelet")
    victim.host.stop(API_SERVER)


def _unmask(victim: Victim) -> None:
    victim.host.systemctl("unmask etcd")
    victim.host.start(ETCD)


def _replace_key(victim: Victim) -> None:
    _, key = victim.host.certificates["server"]
    victim.host.machine.path(key).write_bytes(trustme.CA().private_key_pem.bytes())


def _take_port(victim: Victim) -> None:
    listen = "import signal, socket; kept = socket.create_server(('', 2379)); open('/run/listens', 'w'); signal.pause()"
    victim.do(f'{os.path.realpath(sys.executable)} -IS -c "{listen}" >/dev/null 2>&1 & echo $! > /run/listener.pid')
    eventually(victim.host.machine.path("/run/listens").exists, "the port is not taken")


def _signal(number: int) -> Action:
    def send(victim: Victim) -> None:
        eventually(lambda: victim.host.process(ETCD), "etcd does not run")
        victim.host.process(ETCD).send_signal(number)

    return send


def _add_disk(victim: Victim) -> None:
    """Give etcd a disk of its own."""
    victim.do(
        f"mkdir {_SECOND_DISK}; mount -t tmpfs -o size=1G none {_SECOND_DISK}; cp -a {DATA}/. {_SECOND_DISK}; "
        f"rm -r {DATA}/member; echo '{_SECOND_DISK} {DATA} none bind,nofail 0 0' >> /etc/fstab; mount {DATA}"
    )


def _fill_disk(victim: Victim) -> None:
    """etcd has used up the room that it had reserved for its log."""
    victim.do(f"cd {DATA}/member/wal; rm -f *.tmp; cp -p --sparse=always *.wal sparse; mv sparse *.wal")
    room = os.statvfs(victim.host.machine.path(DATA))
    victim.do(f"mkdir -p {os.path.dirname(_FILLER)}; fallocate --length {room.f_bavail * room.f_frsize} {_FILLER}")


def _overwrite(pattern: str, offset: int, count: int) -> Action:
    def overwrite(victim: Victim) -> None:
        with min(victim.host.machine.path(DATA).glob(pattern)).open("r+b") as file:
            file.seek(offset)
            file.write(b"\xff" * count)

    return overwrite


def _remove_member(victim: Victim) -> None:
    other = next(host for host in victim.cluster.hosts if host is not victim.host)

    def is_removed() -> bool:
        with contextlib.suppress(BackstayError), victim.cluster.client(other) as client:
            listed = [one for one in client.cluster.members().members if one.name == victim.host.name]
            return not listed or bool(client.cluster.remove(listed[0].member_id))
        return False

    eventually(is_removed, "etcd removes no member")


def _join_without_etcd(victim: Victim) -> None:
    """`kubeadm join` has written the API server's manifest, and has failed before it added the member."""
    victim.do(f"rm -r {manifest_of(ETCD)} {DATA}/member /var/log/pods/*etcd*")
    victim.cluster.add_api_server(victim.host)
    victim.cluster.api_hosts.append(victim.host)


def _finish_join(victim: Victim) -> None:
    victim.cluster.add_member(victim.host)
    victim.host.install_etcd(victim.cluster.initial_cluster(victim.cluster.hosts), joins=True)


def _exceed_quota(victim: Victim) -> None:
    def has_alarm() -> bool:
        with victim.cluster.client(victim.host) as client:
            with contextlib.suppress(BackstayError):
                for _ in range(QUOTA_MIB):
                    client.kv.put(b"/registry/leases/default/busy", bytes(1 << 20))
            with contextlib.suppress(BackstayError):
                return bool(client.maintenance.alarms())
        return False

    eventually(has_alarm, "the quota is not reached")


_FIREWALL = """nft -f - <<END
table inet filter {
  chain input { type filter hook input priority 0; iifname eth0 tcp dport 2380 drop; }
  chain output { type filter hook output priority 0; oifname eth0 tcp dport 2380 drop; }
}
END"""
_NOT_READY, _DATA_PARTS = "api-server-not-ready", "data etcd-data-dir"
_NOT_FIRST = ("cp2", "cp3")

FAULTS = {
    # kubectl and the API server
    "api-certificate-expired": _expired("api-server", API_SERVER),
    "api-client-certificate-expired": _expired("api-client", API_SERVER),
    "api-wrong-etcd-port": _wrong_flag(
        API_SERVER, "etcd-servers", lambda urls: urls.replace(":2379", ":2380"), _NOT_READY, clue="etcd-servers"
    ),
    "api-wrong-ca": _wrong_flag(
        API_SERVER,
        "etcd-cafile",
        lambda _: f"{PKI}/ca.crt",
        _NOT_READY,
        "certificate-wrong",
        clue="etcd-cafile|was not signed by",
    ),
    "api-unknown-flag": _wrong_flag(
        API_SERVER, "insecure-port", lambda _: "0", _NOT_READY, "settings-wrong", clue="insecure-port"
    ),
    "api-manifest-moved": _moved_manifest(
        API_SERVER, _NOT_READY, "manifest-missing", clue=r"kube-apiserver\.yaml|no manifest"
    ),
    "api-unit-stopped": _stopped_unit(API_SERVER, _NOT_READY, clue="is not running|stopped"),
    # The quorum
    "quota": Fault(
        causes=("quota-exceeded",),
        smallest=Repair.CORRECT,
        parts=f"{_DATA_PARTS} etcd-quota-backend-bytes membership",
        while_healthy=_exceed_quota,
        is_of_cluster=True,
    ),
    "firewall": Fault(
        causes=("member-unreachable", "quorum-lost"),
        clue="firewall|2380",
        smallest=Repair.CORRECT,
        parts="network",
        afterwards=_shell(_FIREWALL),
        by_hand=_shell("nft flush ruleset"),
        sizes=(3,),
    ),
    "machine-gone": Fault(
        causes=("host-unreachable", "member-unreachable", "quorum-lost"),
        smallest=Repair.JOIN,
        parts="all",
        afterwards=lambda victim: victim.cluster.lose(victim.host),
        sizes=(3,),
        hosts=_NOT_FIRST,
    ),
    # A member
    "member-removed": Fault(
        causes=("member-removed",), smallest=Repair.JOIN, parts="membership", while_healthy=_remove_member, sizes=(3,)
    ),
    "half-joined": Fault(
        causes=("manifest-missing", "member-removed", "nothing-starts-etcd", "no-installation"),
        smallest=Repair.JOIN,
        parts="all",
        while_healthy=_remove_member,
        while_stopped=_join_without_etcd,
        by_hand=_finish_join,
        installations=("kubeadm",),
        sizes=(3,),
        hosts=_NOT_FIRST,
    ),
    "data-emptied": Fault(
        causes=("cluster-emptied", "two-clusters", "data-apart", "database-damaged"),
        smallest=Repair.JOIN,
        parts=_DATA_PARTS,
        while_stopped=_shell(f"rm -r {DATA}/member"),
        destroys_keys=True,
    ),
    "database-damaged": Fault(
        causes=("database-damaged", "disk-full-and-database-damaged"),
        smallest=Repair.JOIN,
        parts=_DATA_PARTS,
        while_stopped=_overwrite("member/snap/db", 0, 16384),
    ),
    "log-damaged": Fault(
        causes=("database-damaged", "disk-full-and-database-damaged"),
        smallest=Repair.JOIN,
        parts=_DATA_PARTS,
        while_stopped=_overwrite("member/wal/*.wal", 4096, 512),
    ),
    # Its process
    "unit-stopped": _stopped_unit(ETCD, "etcd-not-running"),
    "unit-masked": Fault(
        causes=("etcd-not-running",),
        clue="mask",
        smallest=Repair.START,
        parts="etcd-supervisor",
        while_stopped=lambda victim: victim.host.systemctl("mask etcd"),
        by_hand=_unmask,
        installations=("systemd",),
    ),
    "kubelet-stopped": Fault(
        causes=("kubelet-fails", "etcd-not-running"),
        clue="kubelet",
        smallest=Repair.START,
        parts="etcd-supervisor",
        while_stopped=_stop_kubelet,
        by_hand=lambda victim: victim.host.systemctl("start kubelet"),
        installations=("kubeadm",),
    ),
    "manifest-moved": _moved_manifest(ETCD, "manifest-missing"),
    "bad-value": _wrong_flag(ETCD, "quota-backend-bytes", lambda _: "8G", "settings-wrong"),
    "unknown-flag": _wrong_flag(ETCD, "enable-v2", lambda _: "true", "settings-wrong", installations=("kubeadm",)),
    "wrong-data-dir": _wrong_flag(
        ETCD, "data-dir", lambda right: f"{right}-data", "wrong-directory", "settings-wrong", parts=_DATA_PARTS
    ),
    "certificate-expired": _expired("server", ETCD),
    "peer-certificate-of-other-ca": _bad_certificate(
        "peer", ETCD, lambda victim: victim.host.issue("peer", authority=trustme.CA()), "certificate-wrong", sizes=(3,)
    ),
    "key-of-other-certificate": _bad_certificate("server", ETCD, _replace_key, "certificate-wrong"),
    "wrong-owner": Fault(
        causes=("owner-wrong",),
        smallest=Repair.CORRECT,
        parts="owner",
        while_stopped=_shell(f"chown -R root: {DATA}"),
        by_hand=_then_restart(_shell(f"chown -R etcd: {DATA}")),
        installations=("systemd",),
    ),
    "port-taken": Fault(
        causes=("port-taken",),
        smallest=Repair.CORRECT,
        parts="port",
        while_stopped=_take_port,
        by_hand=_shell("kill $(cat /run/listener.pid)"),
    ),
    "frozen": Fault(
        causes=("process-stopped",),
        smallest=Repair.START,
        parts="all",
        afterwards=_signal(signal.SIGSTOP),
        by_hand=_signal(signal.SIGCONT),
    ),
    # Its disk
    "disk-full": Fault(
        causes=("disk-full", "disk-full-and-database-damaged"),
        smallest=Repair.CORRECT,
        parts="disk",
        while_stopped=_fill_disk,
        by_hand=_shell(f"rm {_FILLER}"),
    ),
    "disk-unmounted": Fault(
        causes=("wrong-directory",),
        clue="mount",
        smallest=Repair.CORRECT,
        parts=f"disk owner {_DATA_PARTS}",
        prepare=_add_disk,
        while_stopped=_shell(f"umount {DATA}"),
        by_hand=_then_restart(_shell(f"mount {DATA}")),
    ),
    "disk-read-only": Fault(
        causes=("disk-read-only",),
        smallest=Repair.CORRECT,
        parts=f"disk owner {_DATA_PARTS}",
        prepare=_add_disk,
        while_stopped=_shell(f"mount -o remount,ro {_SECOND_DISK}"),
        by_hand=_then_restart(_shell(f"mount -o remount,rw {_SECOND_DISK}")),
    ),
}


_EXPIRED = r"expired on"
FACTS = {
    "api-certificate-expired": _EXPIRED,
    "api-client-certificate-expired": _EXPIRED,
    "api-wrong-etcd-port": r"--etcd-servers=\S+:2380",
    "api-wrong-ca": r"not signed by --etcd-cafile|unknown authority",
    "api-unknown-flag": r"insecure-port",
    "api-manifest-moved": r"kube-apiserver\.yaml",
    "api-unit-stopped": r"kube-apiserver\S* is inactive",
    "quota": r"NOSPACE",
    "firewall": r":2380: .*timed out|connected to 0|no leader",
    "machine-gone": r"No route to host|connection attempt timed out|is not accepting connections",
    "member-removed": r"removed|member list on \S+ contains only",
    "half-joined": r"no etcd manifest",
    "data-emptied": r"no database|no key|already been bootstrapped|tocommit|last backup is at revision|cluster \w{6}",
    "database-damaged": r"invalid database|meta page|magic number is 0xffffffff",
    "log-damaged": r"WAL|wal:|log-damaged",
    "unit-stopped": r"etcd\S* is inactive",
    "unit-masked": r"is masked",
    "kubelet-stopped": r"kubelet is not running",
    "manifest-moved": r"/etc/kubernetes/etcd\.yaml",
    "bad-value": r"8G",
    "unknown-flag": r"enable-v2",
    "wrong-data-dir": r"etcd-data|inside the container",
    "certificate-expired": _EXPIRED,
    "peer-certificate-of-other-ca": r"not signed by its CA",
    "key-of-other-certificate": r"does not match",
    "wrong-owner": r"permission denied|cannot access",
    "port-taken": r"address already in use|python\S* is listening on port 2379",
    "frozen": r"suspended",
    "disk-full": r"\b0 B free|no space left",
    "disk-unmounted": r"nothing is mounted",
    "disk-read-only": r"read-only",
}
"""What doctor's fact sheet must show of each fault. The sheet uses no rule for causes."""
