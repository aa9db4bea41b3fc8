"""Test inputs that trigger each `doctor` finding."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from backstay import errors
from backstay.backups.folder.survey import FileCondition, SnapshotFile, Survey
from backstay.backups.folder.timestamps import TimeSource
from backstay.cluster.peer_handshake import FailedHandshake, Fault
from backstay.doctor import checks
from backstay.doctor.diagnosis import run_checks
from backstay.doctor.facts import (
    BackupFacts,
    ClosedPath,
    EarlierHistory,
    Facts,
    History,
    LargeKey,
    LostKeys,
    MissingFile,
    OtherStore,
    PrivatePath,
    StoredFacts,
)
from backstay.doctor.saved_backup import SavedBackup
from backstay.errors import findings
from backstay.errors.findings import Severity
from backstay.errors.unknown import Unknown
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth
from backstay.etcd.messages.results import Alarm, AlarmType, Header
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.findings.backups import ATTEMPT_FAILED
from backstay.findings.doctor_host import INSTALLATION_UNREADABLE
from backstay.formats.membership import Member as RaftMember
from backstay.formats.wal import Metadata
from backstay.history.fingerprint import Fingerprint
from backstay.host import ClockState, Connection, Listener, LockHolder, Process
from backstay.host.discovery import Discovery, Installation, InstallationKind, KubernetesServer
from backstay.host.discovery.installation import StaticPod
from backstay.host.member.processes import RemovedFile
from backstay.host.silent_mounts import Mount
from backstay.recover.bootstrap.survivors import LogEnd
from backstay.recover.host.admin_kubeconfig import KubectlResult
from backstay.snapshot.contents import Contents
from backstay.snapshot.inspect import Inspection
from backstay.text.values import ClusterId, MemberId, Revision
from backstay.verdict.state import HERE, ClusterState, EntryId, Source
from tests.support.incidents import vital_signs
from tests.unit.doctor import healthy
from tests.unit.doctor.healthy import (
    DISK,
    INSTALLATION,
    NOW,
    SERVER_CERTIFICATE,
    URL,
    api_server,
    facts,
    hashed,
    health,
    live,
    log_of,
    member,
    peer,
)

OTHER_URL = "https://10.0.0.2:2379"


def own_files(*peers: str, cluster: int = 1, revision: int = 900, last: int = 1000, **changes: Any) -> StoredFacts:
    """Return what `doctor` would read from the intact data files of member 2 while it is stopped. `peers` are the peer
    URLs of members 2, 3 and so on.
    """
    contents = Contents(members=[RaftMember(MemberId(number), (url,), "named") for number, url in enumerate(peers, 2)])
    inspection = SimpleNamespace(
        contents=contents, current_revision=revision, reachable_pages=9, page_size=4096, data_size=1
    )
    log = LogEnd(Metadata(MemberId(2), ClusterId(cluster)), EntryId(2 if last else 0, last))
    return StoredFacts(Path("db"), cast(Inspection, inspection), log=log, **changes)


REMOVED: dict[str, Any] = {
    "processes": (),
    "listeners": (),
    "live": None,
    "stored": own_files(),
    "peers": (peer("cp2", OTHER_URL, True, True, frozenset({77, 78})),),
}
"""Facts for a cluster in which member 2 is stopped and no longer appears in a healthy peer's member list."""
DAMAGE = findings.Finding(
    "bbolt-page-damaged",
    Severity.ERROR,
    "bucket key",
    "the header of page 7 has another page number, 9",
    "another copy",
)


def flags(**changes: str) -> Facts:
    """Return the facts for a healthy host whose etcd has the given flags."""
    return facts(installation=replace(INSTALLATION, flags=changes))


def down(*, live: Any = None, **changes: Any) -> Facts:
    """Return the facts that `doctor` would collect on a host whose etcd is not running. Keyword arguments override
    individual facts or fields of the `Installation`.
    """
    given = {name: changes.pop(name) for name in list(changes) if name not in Installation.__dataclass_fields__}
    installation = replace(INSTALLATION, **changes)
    return facts(processes=(), listeners=(), live=live, installation=installation, **given)


def says(*lines: str, **changes: Any) -> Facts:
    """Return the facts for a host whose etcd logged `lines` and then exited."""
    return down(log=log_of("/var/log/pods/etcd/0.log", lines), **changes)


def certificate(**changes: object) -> Facts:
    """Return the facts for a healthy host with `changes` applied to its server certificate."""
    return facts(certificates=(replace(SERVER_CERTIFICATE, **changes),))  # type: ignore[arg-type]


def backups(*files: tuple[timedelta, int, str]) -> Facts:
    """Return the facts for a host with the given backups, each specified as (age, size, problem), newest first."""
    found = [replace(healthy.BACKUP, modified=NOW - age, size=size, problem=problem) for age, size, problem in files]
    return facts(backups=(BackupFacts(Path("/backup"), tuple(found), DISK),))


def no_answer(kind: errors.ErrorKind = errors.EndpointUnreachable.kind) -> EndpointHealth:
    return EndpointHealth(
        Endpoint.parse(URL), problem=errors.error_class(kind.code)("no answer", why="connection refused")
    )


def stored(**changes: object) -> Facts:
    """Return the facts that `doctor` would have if it could not query a member and inspected the member's data files instead."""
    return facts(live=None, stored=replace(StoredFacts(Path("/var/lib/etcd/member/snap/db"), None), **changes))  # type: ignore[arg-type]


def of_server(datastore: str) -> Facts:
    """Return the facts for a running k3s server that has no etcd installation."""
    server = KubernetesServer(InstallationKind.K3S, "k3s.service", Path("/var/lib/rancher/k3s/server"), datastore)
    running = (Process(100, "k3s-server", ("/usr/local/bin/k3s", "server"), 0),)
    return facts(discovery=Discovery((), None, (), (), server=server), installation=None, live=None, processes=running)


OWN = frozenset({"10.0.0.1"})
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
_TRUNCATED = SnapshotFile(Path("/backup/monday.db"), 10, NOW, TimeSource.FILE, NOW, FileCondition.DAMAGED)

_LOCKED = replace(_TRUNCATED, outcome=FileCondition.UNREADABLE, error=errors.DecryptionFailed("no identity"))

FORBIDDEN = KubectlResult(
    "https://10.0.0.1:6443", denial='namespaces is forbidden: User "kubernetes-admin" cannot list', has_binding=False
)
TRIGGERS: dict[str, Callable[[], Facts]] = {
    "no-installation": lambda: facts(
        discovery=Discovery((), None, (), ("/etc/kubernetes/manifests/etcd.yaml",)), installation=None, live=None
    ),
    "control-plane-files-missing": lambda: facts(
        missing_files=(MissingFile("/etc/kubernetes/pki/sa.key", False, ("kube-apiserver",)),),
        backup_with_files=SavedBackup(repository="near", id="abc-1", time=NOW),
    ),
    "encryption-key-missing": lambda: facts(
        lost_keys=LostKeys(path="/etc/kubernetes/encryption.yaml", etcd_prefix="/registry", is_file_missing=True)
    ),
    "several-installations": lambda: facts(
        discovery=Discovery((INSTALLATION, replace(INSTALLATION, data_dir=Path("/srv/etcd"))), INSTALLATION, (), ())
    ),
    "permission-missing": lambda: facts(live=None, unreadable=(Path("/var/lib/etcd"),)),
    "no-etcd-here": lambda: of_server("SQLite"),
    "server-not-running": lambda: replace(of_server("SQLite"), processes=()),
    "manifest-copy": lambda: facts(
        discovery=replace(
            healthy.FACTS.discovery,  # type: ignore[type-var]
            static_pods=tuple(StaticPod(Path(f"/m/{name}"), "etcd", frozenset({"etcd"})) for name in ("etcd.yaml", "old")),
        )
    ),
    "manifest-missing": lambda: down(kind=InstallationKind.KUBEADM_FILES),
    "pki-not-restored": lambda: facts(lacks_saved_pki=True),
    "recovery-open": lambda: facts(open_recovery="--resume"),
    "data-elsewhere": lambda: facts(other_stores=(OtherStore(Path("/var/lib/etcd-real"), 900_000),)),
    "data-removed": lambda: facts(removed_file=RemovedFile("database", Path("/proc/7/fd/10"))),
    "data-unmounted": lambda: facts(
        installation=replace(INSTALLATION, unmounted=("data-dir",), flags={"data-dir": "/var/lib/elsewhere"})
    ),
    "api-server-not-ready": lambda: facts(api_server=replace(healthy.FACTS.api_server, ready=500)),  # type: ignore[type-var]
    "locked-out": lambda: facts(api_server=replace(healthy.api_server(), kubectl=FORBIDDEN)),
    "disk-full": lambda: facts(data_disk=replace(DISK, available=1 << 20)),
    "disk-low": lambda: facts(data_disk=replace(DISK, available=5 << 30)),
    "disk-read-only": lambda: facts(data_disk=replace(DISK, is_read_only=True)),
    "inodes-low": lambda: facts(data_disk=replace(DISK, inodes_available=40)),
    "inodes-gone": lambda: facts(data_disk=replace(DISK, inodes_available=0)),
    "backup-disk-low": lambda: facts(
        backups=(BackupFacts(Path("/backup"), (healthy.BACKUP,), replace(DISK, available=100 << 20)),)
    ),
    "quota-exceeded": lambda: facts(live=live([health(database_size_bytes=2 << 30, database_in_use_bytes=2 << 30)])),
    "quota-low": lambda: facts(live=live([health(database_size_bytes=1800 << 20, database_in_use_bytes=1800 << 20)])),
    "quota-large": lambda: facts(live=live([health(quota_bytes=16 << 30)])),
    "quota-forecast": lambda: backups((HOUR, 1900 << 20, ""), (3 * DAY, 1600 << 20, "")),
    "fragmented": lambda: facts(live=live([health(database_size_bytes=400 << 20, database_in_use_bytes=100 << 20)])),
    "compaction-stalled": lambda: facts(live=live([health(header=Header(ClusterId(1), MemberId(2), Revision(600_000), 3))])),
    "alarm-nospace": lambda: facts(live=live([replace(health(), alarms=(Alarm(MemberId(2), AlarmType.NOSPACE),))])),
    "alarm-corrupt": lambda: facts(live=live([replace(health(), alarms=(Alarm(MemberId(2), AlarmType.CORRUPT),))])),
    "alarm-unknown": lambda: facts(live=live([replace(health(), alarms=(Alarm(MemberId(2), 9),))])),  # type: ignore[arg-type]
    "etcd-not-running": down,
    "etcd-not-listening": lambda: facts(listeners=(), live=None),
    "port-taken": lambda: facts(
        live=None, processes=(Process(200, "nginx", ("nginx",), 0),), listeners=(Listener("0.0.0.0", 2379, 200),)
    ),
    "member-unreachable": lambda: facts(live=live([health(), no_answer()])),
    "no-quorum": lambda: facts(
        live=live([replace(health(), problem=errors.DeadlineExceeded("no answer in time")), no_answer()])
    ),
    "member-slow": lambda: facts(live=live([replace(health(), problem=errors.DeadlineExceeded("no answer in time"))])),
    "learner-not-started": lambda: facts(
        live=live([health()], (member(2), member(3, name="", is_learner=True, peer="https://b:2380")))
    ),
    "repair-open": lambda: facts(open_repair="correct etcd's settings"),
    "certificate-not-loaded": lambda: facts(
        outdated_pods=("kube-scheduler",),
        discovery=Discovery((), None, (), (), static_pods=(StaticPod(Path("/m"), "s", frozenset({"kube-scheduler"})),)),
    ),
    "authority-not-loaded": lambda: facts(
        installation=replace(INSTALLATION, paths={"trusted-ca-file": Path("/ca.crt")}),
        options=ConnectionOptions.of(INSTALLATION.client_urls, INSTALLATION.credentials),
        live=live([no_answer(errors.EndpointTls.kind)]),
        newer_files=(Path("/ca.crt"),),
    ),
    "packet-loss": lambda: facts(lost_connections={"cp3": 11}),
    "credentials-refused": lambda: facts(live=live([no_answer(errors.EndpointTls.kind)])),
    "database-damaged": lambda: stored(findings=(DAMAGE,)),
    "check-not-run": lambda: stored(problem=errors.SourceUnreadable("may not be read")),
    "certificate-expired": lambda: certificate(not_after=NOW - DAY),
    "certificate-not-yet-valid": lambda: certificate(not_before=NOW + DAY),
    "certificate-expires-now": lambda: certificate(not_before=NOW - 359 * DAY, not_after=NOW + 6 * DAY),
    "certificate-expires-soon": lambda: certificate(not_before=NOW - 345 * DAY, not_after=NOW + 20 * DAY),
    "certificate-names": lambda: certificate(names=frozenset({"10.9.9.9"})),
    "certificate-issuer": lambda: certificate(is_issued_by_authority=False),
    "certificate-key": lambda: certificate(key_fits=False),
    "certificate-unreadable": lambda: certificate(problem="No such file or directory"),
    "mode-too-open": lambda: facts(private_paths=(PrivatePath(Path("/var/lib/etcd"), "directory", 0o755),)),
    "no-leader": lambda: facts(live=live([health(leader=MemberId(0))])),
    "member-lags": lambda: facts(live=live([health(), health(OTHER_URL, raft_applied_index=1)])),
    "learner": lambda: facts(live=live([health(is_learner=True)])),
    "member-not-started": lambda: facts(live=live([health()], members=(member(2), member(3, name="")))),
    "member-doubled": lambda: facts(
        live=live([health()], members=(member(2), member(3, peer="https://10.0.0.2:2380")))
    ),
    "peer-url-default": lambda: facts(live=live([health()], members=(member(2, peer="http://localhost:2380"),))),
    "member-list-damaged": lambda: says('{"level":"panic","msg":"failed to update; member unknown"}'),
    "server-refuses": lambda: replace(of_server("etcd"), server_log=log_of("k3s", ['level=fatal msg="duplicate node name"'])),
    "server-failed": lambda: replace(of_server("etcd"), server_log=log_of("k3s", ['level=fatal msg="a new reason"'])),
    "members-differ-from-manifest": lambda: facts(
        live=live([health()], members=(member(2, peer="https://10.7.7.7:2380"),))
    ),
    "even-members": lambda: facts(live=live([health()], members=(member(2), member(3, name="two")))),
    "two-clusters": lambda: facts(peers=(peer("cp2", OTHER_URL, True, True, frozenset({77, 78})),)),
    "cluster-emptied": lambda: facts(earlier=EarlierHistory(10**9, Path("/backup/monday.db"), "it is of this host")),
    "history-break": lambda: facts(breaks=(HISTORY_BREAK.at("nas", "the revision fell from 900 to 1"),)),
    "members-not-joined": lambda: facts(
        live=replace(healthy.FACTS.live, answers=(replace(healthy.FACTS.own_answer, revision=10**9),)),
        peers=(peer("cp2", OTHER_URL),),
    ),
    "member-removed": lambda: facts(**REMOVED),
    "manifest-unsealed": lambda: facts(
        installation=replace(INSTALLATION, flags={"initial-cluster": "a=https://10.0.0.1:2380,b=https://10.0.0.2:2380"})
    ),
    "hashes-differ": lambda: facts(
        live=live([health(), health(OTHER_URL, header=Header(ClusterId(1), MemberId(3), Revision(5000), 3))]),
        hashes={URL: hashed(1), OTHER_URL: hashed(2)},
    ),
    "member-ahead": lambda: down(
        stored=own_files(revision=900),
        peers=(peer("cp2", OTHER_URL, True, True, frozenset({2, 3}), revision=1),),
        compared=ClusterState(members=(), sources=(Source.of_member(HERE, Fingerprint(revision=900)),)),
    ),
    "open-client-port": lambda: flags(name="control-plane"),
    "no-client-certificate": lambda: replace(
        flags(name="control-plane"), listeners=(Listener("127.0.0.1", 2379, 100),)
    ),
    "other-clients": lambda: facts(
        processes=(healthy.ETCD, Process(300, "curl", ("curl",), 1000)),
        connections=(Connection(2379, "127.0.0.1", 40000, 300),),
    ),
    "no-backup": lambda: facts(backups=()),
    "timer-missing": lambda: facts(backups=(), host_names=("cp1", "cp2"), hosts_with_setup=("cp2",)),
    "backups-on-data-disk": lambda: facts(data_disk=replace(healthy.DISK, mount_point="/backup")),
    "backups-plain": lambda: facts(
        backups=(BackupFacts(Path("/backup"), (replace(healthy.BACKUP, path=Path("/backup/monday.db")),), DISK),)
    ),
    "api-server-etcd-address": lambda: facts(
        api_server=api_server("https://127.0.0.1:2380", ready=500)
    ),
    "backup-ahead": lambda: facts(
        backups=(BackupFacts(Path("/backup"), (replace(healthy.BACKUP, revision=10**9),), DISK),)
    ),
    "backup-failing": lambda: facts(backup_problems=(ATTEMPT_FAILED.at("far", "target-full"),)),
    "keys-gone": lambda: facts(earlier=EarlierHistory(900, "5d1c-2 in near", "many keys are gone", "near@5d1c-2")),
    "backup-files": lambda: facts(named_files=((Path("/backup"), Survey((_TRUNCATED,), ())),)),
    "backups-locked": lambda: facts(named_files=((Path("/backup"), Survey((_LOCKED,), ())),)),
    "backup-old": lambda: backups((2 * DAY, 200 << 20, "")),
    "backup-invalid": lambda: backups((HOUR, 10, "it has no SHA-256 at its end")),
    "key-large": lambda: facts(large_keys=(LargeKey("/registry/configmaps/default/big", 900 << 10, Path("/backup/x.db")),)),
    "clock-unsynchronized": lambda: facts(clock=ClockState(False)),
    "sync-slow": lambda: facts(sync_seconds=(0.02,) * 100),
    "sync-critical": lambda: facts(sync_seconds=(0.2,) * 100),
    "release-loses-data": lambda: facts(live=live([health(version="3.5.1")])),
    "release-defect": lambda: facts(live=live([health(version="3.5.10")])),
    "release-mixed": lambda: facts(live=live([health(), health(OTHER_URL, version="3.5.35")])),
    "release-unsupported": lambda: facts(live=live([health(version="3.4.45")])),
    "address-not-here": lambda: down(
        addresses=frozenset({"10.0.0.1"}), flags={"listen-peer-urls": "https://10.9.9.9:2380"}
    ),
    "closed-to-etcd": lambda: down(user="etcd", closed=(ClosedPath(Path("/d/member"), 0, 0, 0o700),)),
    "processor-unsupported": lambda: down(machine="riscv64"),
    "other-disk": lambda: down(is_system_disk=True),
    "program-unusable": lambda: down(program_problem="No such file or directory"),
    "container-unusable": lambda: down(start_problem='exec: "--name": executable file not found in $PATH'),
    "few-files": lambda: down(open_files="100"),
    "file-system-unsuitable": lambda: says("etcdserver: create wal error: no locks available"),
    "log-directory-mounted": lambda: says("create wal error: unlinkat /data/member/wal: device or resource busy"),
    "space-refused": lambda: says("write /var/lib/etcd/member/wal/0.tmp: disk quota exceeded"),
    "write-forbidden": lambda: says("mkdir /var/lib/etcd: read-only file system", forbids_writing="ProtectSystem=strict"),
    "memory-refused": lambda: says("cannot open database at data/member/snap/db (cannot allocate memory)"),
    "threads-refused": lambda: says("runtime: failed to create new OS thread (have 5 already; errno=11)"),
    "program-incompatible": lambda: says("/usr/bin/etcd: /lib64/libc.so.6: version `GLIBC_2.34' not found"),
    "dependency-failed": lambda: says("etcd.service: Job etcd.service/start failed with result 'dependency'."),
    "unit-command-failed": lambda: says("Starting etcd...", "etcd.service: Control process exited, code=exited, status=1"),
    "log-empty": lambda: facts(live=None, stored=own_files(revision=1, last=0)),
    "mount-silent": lambda: facts(silent_mounts=(Mount("nas:/b", Path("/backup"), "nfs4"),)),
    "checks-unfinished": lambda: facts(blocked=Unknown("the processes", "no answer in time")),
    "mount-blocks": lambda: facts(silent_mounts=(Mount("nas:/b", Path("/backup"), "nfs4"),), blocked=Unknown("files", "late")),
    "api-server-manifest-missing": lambda: facts(
        api_server=None, processes=(healthy.ETCD,), moved_api_manifest=Path("/nonexistent/kube-apiserver.yaml")
    ),
    "api-server-etcd-authority": lambda: facts(
        installation=replace(INSTALLATION, paths={"cert-file": Path("/s.crt")}),
        api_server=replace(api_server(ready=500, etcd_cafile=Path("/ca.crt")), trusts_etcd=False),
    ),
    "cgroups-unsuitable": lambda: says('level=fatal msg="failed to find memory cgroup (v2)"'),
    "notice-ignored": lambda: says("Got notification message from PID 20, but reception only permitted for main PID 19"),
    "unit-masked": lambda: facts(
        installation=None, live=None, processes=(), masked_unit=Path("etcd.service"),
        other_stores=(OtherStore(Path("/data/etcd"), 900),)
    ),
    "out-of-memory": lambda: says("etcd.service: Failed with result 'oom-kill'."),
    "process-stopped": lambda: facts(processes=(replace(healthy.ETCD, is_stopped=True),)),
    "service-type-wrong": lambda: down(service_type="forking"),
    "pod-not-started": lambda: replace(
        down(has_no_container=True), processes=(Process(300, "kubelet", ("/usr/bin/kubelet",), 0),)
    ),
    "kubelet-fails": lambda: down(kubelet_log=log_of("kubelet", ["running with swap on is not supported, please disable swap!"])),
    "image-missing": lambda: replace(
        down(kubelet_log=log_of("kubelet", ['failed to "StartContainer" for "etcd" with ImagePullBackOff'])),
        processes=(Process(300, "kubelet", ("/usr/bin/kubelet",), 0),),
    ),
    "manager-waits": lambda: facts(
        discovery=Discovery(
            (), None, (), (), static_pods=(StaticPod(Path("main.manifest"), "etcd-manager-main", frozenset({"etcd-manager"})),)
        ),
        installation=None,
        live=None,
        processes=(),
    ),
    "database-locked": lambda: facts(
        live=None, processes=(Process(200, "bbolt", ("bbolt",), 0),), lock=LockHolder(200)
    ),
    "flag-unknown": lambda: down(release="3.7.3", typed=frozenset({"enable-v2"})),
    "flag-invalid": lambda: down(flags={"quota-backend-bytes": "8G"}),
    "flag-set-twice": lambda: down(set_twice=("name",)),
    "settings-unreadable": lambda: down(settings_problem="line 3: a tab"),
    "force-new-cluster": lambda: flags(**{"client-cert-auth": "true", "force-new-cluster": "true"}),
    "own-name-missing": lambda: replace(
        down(flags={"name": "b", "initial-cluster": "a=https://10.0.0.1:2380"}),
        stored=StoredFacts(Path("db"), None, problem=errors.SourceNotFound("there is none")),
    ),
    "v2-content": lambda: down(release="3.6.16", history=History(v2_keys=("/1",))),
    "v2-requests": lambda: down(release="3.6.16", history=History(v2_entry=12)),
    "v2-content-ahead": lambda: facts(release="3.5.35", history=History(v2_keys=("/1",))),
    "data-newer": lambda: down(release="3.6.16", history=History(storage_version="3.7.0")),
    "log-too-old": lambda: down(release="3.7.3", history=History(old_entry=12)),
    "learners-kept": lambda: down(release="3.6.16", history=History(learners=("b", "c"))),
    "log-elsewhere": lambda: down(stored=own_files(other_log=Path("/log"))),
    "cluster-mismatch": lambda: replace(
        down(stored=own_files()),
        peers=(peer("cp2", OTHER_URL, True, True, frozenset({2, 3}), cluster_id=9),),
    ),
    "member-behind": lambda: replace(
        down(stored=own_files(revision=50)),
        peers=(peer("cp2", OTHER_URL, True, True, frozenset({2, 3}), cluster_id=1, revision=99),),
    ),
    "minor-skipped": lambda: down(release="3.5.35", upgrade_to="3.7"),
    "member-went-back": lambda: says("panic: tocommit(95) is out of range [lastIndex(12)]. Was the raft log corrupted?"),
    "member-differs": lambda: says("checkInitialHashKV failed: 8e9e found data inconsistency with peers"),
    "release-apart": lambda: says("incompatible with current running cluster"),
    "discovery-failed": lambda: says("discovery token was already used"),
    "already-member": lambda: says("member 1f has already been bootstrapped"),
    "nobody-to-join": lambda: replace(
        says("cannot fetch cluster info from peer urls"),
        stored=StoredFacts(Path("db"), None, problem=errors.SourceNotFound("there is none")),
    ),
    "learner-waits": lambda: facts(
        live=live([replace(health(is_learner=True), problem=errors.RequestRefused("not supported for learner"))])
    ),
    "ended-from-outside": lambda: down(log=log_of("/var/log/pods/etcd/0.log", (), killed=2)),
    "last-failure-solved": lambda: says("bind: cannot assign requested address", addresses=OWN, manifest=Path("etcd.yaml")),
    "disk-failing": lambda: down(disk_error="/var/lib/etcd/member/wal: Structure needs cleaning"),
    "nothing-starts-etcd": lambda: facts(
        discovery=Discovery((), None, (), ()), installation=None, data_dir=None, live=None, processes=(),
        other_stores=(OtherStore(Path("/data/etcd"), 900),),
    ),
    "peer-scheme": lambda: says(
        '{"msg":"rejected connection on peer endpoint","error":"tls: first record does not look like a TLS handshake"}'
    ),
    "server-address-old": lambda: facts(
        discovery=of_server("etcd").discovery,
        installation=replace(INSTALLATION, kind=InstallationKind.K3S, flags={"listen-peer-urls": "https://10.0.0.7:2380"}),
    ),
    "begun-apart": lambda: replace(
        says('{"msg":"request cluster ID mismatch"}', stored=own_files(revision=1)),
        peers=(peer("cp2", OTHER_URL, True, False, {3}, 9, 1),)
    ),
    "mode-refused": lambda: replace(
        says('directory "/d","drwxr-xr-x" exist without desired file permission "-rwx------"'), private_paths=()
    ),
    "unit-unreadable": lambda: facts(
        discovery=Discovery(
            (), None, (), (), (INSTALLATION_UNREADABLE.at("/etc/systemd/system/etcd.service", "/etc/etcd.env: No such file"),)
        ),
        installation=None,
        live=None,
    ),
    "disk-unmounted": lambda: replace(down(), unmounted=Path("/var/lib/etcd")),
    "members-moved": lambda: replace(
        down(flags={"initial-cluster": "b=https://10.0.0.8:2380"}),
        stored=own_files("https://10.0.0.1:2380", "https://10.0.0.2:2380"),
    ),
    "name-unresolved": lambda: says('{"msg":"failed to resolve URL Host","error":"lookup cp2: no such host"}'),
    "certificate-refused": lambda: says('{"caller":"rafthttp/stream.go:194","error":"remote error: tls: bad certificate"}'),
    "proxy-between-members": lambda: says('{"msg":"failed to get cluster response","error":"proxyconnect tcp: EOF"}'),
    "peers-blocked": lambda: facts(live=live([health(), replace(health(OTHER_URL), status=healthy.status(leader=MemberId(0)))])),
    "peer-port-local": lambda: down(flags={"initial-cluster": "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"}),
    "peer-certificate-wrong": lambda: facts(
        wrong_certificates=(FailedHandshake("https://10.0.0.2:2380", Fault.THEIR_CERTIFICATE, "certificate has expired"),)
    ),
    "certificate-usage": lambda: replace(
        down(paths={"peer-cert-file": SERVER_CERTIFICATE.path}), certificates=(replace(SERVER_CERTIFICATE, usages=("server",)),)
    ),
    "members-kept": lambda: facts(release="3.5.1", upgrade_to="3.6", history=History(members=(RaftMember(MemberId(9), ()),))),
    "slow-disk": lambda: facts(vitals=vital_signs.recorded("follower syncs in 0.3 s")),
    "heavy-requests": lambda: facts(vitals=vital_signs.recorded("large lists")),
    "slow-network": lambda: facts(vitals=vital_signs.watched(answers=(0.001,) * 9, reads=(0.6,) * 9)),
    "process-starved": lambda: facts(vitals=vital_signs.watched(answers=(0.001, 2.4, 0.001, 2.5), reads=(0.002,) * 4)),
    "etcd-crashes": lambda: facts(vitals=vital_signs.logged(*vital_signs.lives(4))),
    "recent-stall": lambda: facts(vitals=vital_signs.logged(*vital_signs.lives(2))),
    "etcd-unstable": lambda: facts(vitals=vital_signs.gained(*[{"elections": 6}] * 3)),
    "etcd-last-error": lambda: says('{"level":"fatal","msg":"a new reason","error":"nobody knows it"}'),
}  # fmt: skip


def codes(of: Facts) -> set[str]:
    return {finding.code for finding in run_checks(checks.ALL, of)}
