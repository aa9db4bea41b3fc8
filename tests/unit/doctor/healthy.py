"""A healthy host as facts: what every check must be silent about; tests change one thing at a time."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from backstay.backups.restore.backup_files import BackupFacts, BackupFile
from backstay.cluster.certificates.inspect import CertificateFile
from backstay.doctor.facts import ApiServerFacts, Facts, PrivatePath
from backstay.doctor.live_facts import Answer, LiveFacts, Peer
from backstay.errors.unknown import Unknown
from backstay.etcd.connection_options import Credentials, Endpoint
from backstay.etcd.health import EndpointHealth
from backstay.etcd.messages.results import Header, Member, MemberStatus
from backstay.host import ClockState, Connection, DiskSpace, Listener, Process
from backstay.host.discovery import Discovery, Installation, InstallationKind
from backstay.host.discovery.urls import host_of
from backstay.host.logs import Log, parse_log
from backstay.text.values import ClusterId, MemberId, Revision
from backstay.verdict.state import DataHash

NOW = datetime(2026, 11, 20, 18, 30, tzinfo=UTC)
DATA_DIR = Path("/var/lib/etcd")
URL = "https://10.0.0.1:2379"
GIBIBYTE = 1 << 30

INSTALLATION = Installation(
    kind=InstallationKind.STATIC_POD,
    name="control-plane",
    found_in=Path("/etc/kubernetes/manifests/etcd.yaml"),
    client_urls=(URL,),
    credentials=Credentials(),
    data_dir=DATA_DIR,
    version="3.6.16",
    image="registry.k8s.io/etcd:3.6.16-0",
    flags={
        "client-cert-auth": "true",
        "initial-cluster": "control-plane=https://10.0.0.1:2380",
        "initial-advertise-peer-urls": "https://10.0.0.1:2380",
    },
)
DISK = DiskSpace("/", "ext4", 100 * GIBIBYTE, 60 * GIBIBYTE, 1000, 900, is_read_only=False)
ETCD = Process(100, "etcd", ("etcd", "--data-dir=/var/lib/etcd"), 0)
API_SERVER = Process(101, "kube-apiserver", ("kube-apiserver", "--secure-port=6443"), 0)
SERVER_CERTIFICATE = CertificateFile(
    path=Path("/etc/kubernetes/pki/etcd/server.crt"),
    what="server certificate",
    subject="CN=control-plane",
    not_before=NOW - timedelta(days=10),
    not_after=NOW + timedelta(days=300),
    names=frozenset({"10.0.0.1", "127.0.0.1", "localhost"}),
    key_fits=True,
    authority=Path("/etc/kubernetes/pki/etcd/ca.crt"),
    is_issued_by_authority=True,
    is_for_servers=True,
    wanted_names=frozenset({"10.0.0.1"}),
)
BACKUP = BackupFile(Path("/backup/etcd-backup-20261120-180000.db.age"), NOW - timedelta(minutes=30), 200 << 20)


def status(**changes: Any) -> MemberStatus:
    """What a healthy member says of itself."""
    said = MemberStatus(
        header=Header(ClusterId(1), MemberId(2), Revision(5000), 3),
        version="3.6.16",
        database_size_bytes=200 << 20,
        database_in_use_bytes=180 << 20,
        leader=MemberId(2),
        raft_index=9000,
        raft_term=3,
        raft_applied_index=9000,
        errors=(),
        is_learner=False,
        storage_version="3.6.0",
        quota_bytes=2 * GIBIBYTE,
        downgrade_target="",
    )
    return replace(said, **changes)


def health(endpoint: str = URL, **changes: Any) -> EndpointHealth:
    """A member that answers."""
    return EndpointHealth(Endpoint.parse(endpoint), status(**changes))


def hashed(value: int, *, revision: int = 5000, compact_revision: int = 4000) -> DataHash:
    """One member's answer to HashKV."""
    return DataHash(revision, compact_revision, value)


def member(number: int, *, name: str = "control-plane", is_learner: bool = False, peer: str = "") -> Member:
    """One member of the list."""
    return Member(MemberId(number), name, (peer or "https://10.0.0.1:2380",), (URL,), is_learner)


def live(healths: Iterable[EndpointHealth], members: tuple[Member, ...] = (member(2),)) -> LiveFacts:
    """The answers of these members; the first one lists `members`."""
    healths = tuple(healths)
    first = [each for each in healths[:1] if each.status is not None]
    return LiveFacts(healths, tuple(Answer(URL, URL, not each.problem, 1, 5000, 9000, members) for each in first))


def peer(
    name: str,
    url: str,
    listens: bool = False,
    serves: bool = False,
    ids: Iterable[int] = (),
    cluster_id: int = 1,
    revision: int = 900,
) -> Peer:
    """A member on another host. It answers if it knows the `ids` of its cluster's members."""
    members = tuple(
        member(each, name="control-plane" if each == 2 else name if each == 3 else f"cp{each}") for each in ids
    )
    answer = Answer(name, url, serves, cluster_id, revision, 9000, members)
    return Peer(
        name, host_of(url) or name, url, listens, answer if members else Unknown(f"the state of {name}", "no answer")
    )


def log_of(place: str, lines: Iterable[str], killed: int = 0) -> Log:
    """A log with these lines."""
    return replace(parse_log(place, list(lines)), killed=killed)


def api_server(url: str = URL, ready: int | None = 200, **paths: Path) -> ApiServerFacts:
    """An API server that runs, and looks for etcd at `url`."""
    manifest = Path("/nonexistent/kube-apiserver.yaml")  # the advice reads it
    named = {name.replace("_", "-"): path for name, path in paths.items()}
    return ApiServerFacts(
        manifest, Installation(InstallationKind.EXTERNAL, "", manifest, (url,), Credentials(), paths=named), True, ready
    )


LIVE = live([health()])

FACTS = Facts(
    now=NOW,
    discovery=Discovery((INSTALLATION,), INSTALLATION, (), ("/etc/kubernetes/manifests/etcd.yaml",)),
    installation=INSTALLATION,
    data_dir=DATA_DIR,
    data_disk=DISK,
    hashes={URL: hashed(1)},
    processes=(ETCD, API_SERVER),
    listeners=(Listener("10.0.0.1", 2379, 100), Listener("127.0.0.1", 2379, 100)),
    connections=(Connection(2379, "10.0.0.1", 50000, 101),),
    clock=ClockState(True),
    private_paths=(PrivatePath(DATA_DIR, "directory", 0o700),),
    certificates=(SERVER_CERTIFICATE,),
    live=LIVE,
    backups=(BackupFacts(Path("/backup"), (BACKUP,), replace(DISK, mount_point="/backup")),),
    api_server=api_server(),
    sync_seconds=(0.001,) * 100,
)


def facts(**changes: Any) -> Facts:
    """A healthy host but for `changes`."""
    return replace(FACTS, **changes)
