"""What can befall the etcd of a host, on every kind of host: doctor names the cause, and a command that the host has."""

import os
import shlex
import shutil
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from backstay import errors
from backstay.doctor import checks
from backstay.doctor.diagnosis import Diagnosis, diagnose, run_checks
from backstay.doctor.live_facts import LiveFacts
from backstay.doctor.probes import members
from backstay.doctor.probes.gather import Search, gather
from backstay.doctor.repairs.steps import Machine, Restart
from backstay.durable import LocalDisk
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.health import EndpointHealth
from backstay.host.discovery import discover
from backstay.recover.bootstrap.old_cluster import stored
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from backstay.testing import Certificates, Etcd
from tests.support.etcd.broken_directories import put_back_older_database
from tests.support.hosts.host_layouts import LAYOUTS, PEERS, HostOfFiles
from tests.support.samples import golden

NOBODY_LISTENS = 1
DATA = "3.5.1/killed"
BACKUP = "/var/lib/backstay/snapshots/etcd.db"


class Store(NamedTuple):
    """One etcd that serves for all healthy hosts, its certificates, the same ones expired, and a backup of the hosts' data."""

    port: int
    pki: Path
    expired: Path
    backup: Path


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    place = tmp_path_factory.mktemp("store")
    certificates = Certificates.make(place / "pki")
    shutil.copytree(place / "pki", place / "expired")
    key = serialization.load_pem_private_key((place / "pki/etcd/ca.key").read_bytes(), None)
    for path in (place / "expired").rglob("*.crt"):
        if path.name != "ca.crt":
            path.write_bytes(expired(path.read_bytes(), key))
    with Etcd(certificates=certificates, in_process=True) as etcd:
        put_back_older_database(golden.unpack(DATA, place / "data"), 60, place)
        yield Store(etcd.port, place / "pki", place / "expired", place / "older.db")


def expired(content: bytes, authority: object) -> bytes:
    """The same certificate, valid until yesterday."""
    old = x509.load_pem_x509_certificate(content)
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder().subject_name(old.subject).issuer_name(old.issuer).public_key(old.public_key())
    builder = builder.serial_number(old.serial_number).not_valid_before(now - timedelta(days=366))
    builder = builder.not_valid_after(now - timedelta(days=1))
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(authority, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)  # type: ignore[arg-type]


def host_of(layout: str, store: Store, tmp_path: Path, *, serves: bool = True, pki: Path | None = None) -> HostOfFiles:
    """A host with sound data and a fresh backup, on which everything runs or nothing does."""
    host = LAYOUTS[layout](tmp_path / "host", pki or store.pki, store.port if serves else NOBODY_LISTENS)
    if layout not in ("external", "k3s-sqlite"):
        own = {path: path.read_bytes() for path in host.data.glob("config")}
        shutil.rmtree(host.data, ignore_errors=True)
        golden.unpack(DATA, host.data)
        for path, content in own.items():
            path.write_bytes(content)
        host.data.chmod(0o700)
    backup = host.path(BACKUP)
    backup.parent.mkdir(parents=True)
    shutil.copy(store.backup, backup)
    if serves:
        host.running = {"kubelet", "kube-apiserver", host.etcd or "k3s"}
    return host


def diagnosed(
    host: HostOfFiles, monkeypatch: pytest.MonkeyPatch, answers: LiveFacts | None = None, *, readyz_seconds: float = 0
) -> Diagnosis:
    """What doctor says. `answers` stand for members that no single process can play."""

    def readiness(port: int, address: str, seconds: float) -> int | None:
        if seconds < readyz_seconds:
            return None
        return 200 if answers is None else 500

    monkeypatch.setattr("backstay.host.api_server_readiness.readiness", readiness)
    monkeypatch.setattr("backstay.doctor.probes.api_server.failed_checks", lambda port, address: ())
    if answers is not None:
        monkeypatch.setattr(members, "ask", lambda options, clock: answers)
    discovery = discover(host.root)
    chosen = discovery.chosen
    options = ConnectionOptions.of(chosen.client_urls[:1], chosen.credentials) if chosen is not None else None
    facts = gather(lambda: Search(discovery, options), host, SystemClock(), SilentProgress())
    found = run_checks(checks.ALL, facts)
    diagnosis = diagnose(found, facts)
    for program in programs_of(diagnosis.next_command):
        assert program in host.programs, diagnosis.next_command
    return diagnosis


def programs_of(command: str) -> Iterator[str]:
    """The program of every part of a command line, `sudo` and what follows `#` left out."""
    lexer = shlex.shlex(command.partition("   #")[0], posix=True, punctuation_chars="&|;()")
    lexer.whitespace_split = True
    is_program = True
    for word in lexer:
        if word in ("&&", "|", "("):
            is_program = True
        elif is_program and word != "sudo":
            is_program = False
            yield os.path.basename(word)


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_healthy_host_is_called_healthy(
    layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert diagnosed(host_of(layout, store, tmp_path), monkeypatch).cause == "none"


@pytest.mark.parametrize(("seconds", "cause"), [(14, "none"), (16, "api-server-not-ready")])
def test_a_busy_api_server_has_as_much_time_as_the_kubelet_gives_it(
    seconds: float, cause: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("kubeadm", store, tmp_path)
    assert diagnosed(host, monkeypatch, readyz_seconds=seconds).cause == cause


@pytest.mark.slow
@pytest.mark.parametrize(
    ("layout", "cause", "command"),
    [
        ("kubeadm", "etcd-not-running", "systemctl start kubelet"),
        ("external", "member-unreachable", "ss -ltnp"),
        ("systemd", "etcd-not-running", "systemctl start etcd"),
        ("k3s-sqlite", "server-not-running", "systemctl start k3s"),
        ("k3s-etcd", "etcd-not-running", "systemctl start k3s"),
        ("rke2", "etcd-not-running", "systemctl start rke2-server"),
        ("openshift", "etcd-not-running", "systemctl start kubelet"),
    ],
)
def test_a_stopped_service_is_started_and_nothing_is_restored(
    layout: str, cause: str, command: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = diagnosed(host_of(layout, store, tmp_path, serves=False), monkeypatch)
    assert said.cause == cause
    assert command in said.next_command


@pytest.mark.parametrize(
    ("layout", "program", "command"),
    [
        ("k3s-etcd", "rc-service", "sudo rc-service k3s start"),
        ("kubeadm", "service", "sudo service kubelet start"),
        ("init-script", "service", "sudo service etcd start"),
    ],
)
def test_a_host_without_systemd_gets_the_commands_of_its_init_system(
    layout: str, program: str, command: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout.replace("init-script", "systemd"), store, tmp_path, serves=False)
    host.path("/usr/bin/systemctl").unlink()
    host.write(f"/usr/sbin/{program}", "")
    host.programs = host.programs - {"systemctl"} | {program}
    if layout == "init-script":  # which runs a container with these variables
        shutil.rmtree(host.path("/usr/lib/systemd"))
        shutil.rmtree(host.path("/etc/systemd"))
        host.write("/etc/etcd.env", "ETCD_DATA_DIR=/data/etcd\nETCD_NAME=one\n")
    said = diagnosed(host, monkeypatch)
    assert (said.cause, said.next_command) == ("etcd-not-running", command)


@pytest.mark.parametrize("layout", [each for each in LAYOUTS if each != "external"])
def test_a_full_disk_is_the_cause_and_space_the_remedy(
    layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path, serves=False)
    host.available = 0
    said = diagnosed(host, monkeypatch)
    assert said.cause == "disk-full"
    assert said.next_command.startswith("sudo du ")


@pytest.mark.parametrize(
    ("layout", "command"),
    [
        ("kubeadm", "kubeadm certs renew all"),
        ("external", "kubeadm certs renew all"),
        ("systemd", "doctor --fix --cause certificate-expired"),
        ("k3s-sqlite", "systemctl restart k3s"),
        ("k3s-etcd", "systemctl restart k3s"),
        ("rke2", "systemctl restart rke2-server"),
        ("openshift", "oc "),
    ],
)
def test_expired_certificates_are_renewed_with_the_tool_that_issued_them(
    layout: str, command: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = diagnosed(host_of(layout, store, tmp_path, pki=store.expired), monkeypatch)
    assert said.cause == "certificate-expired"
    assert command in said.next_command


def test_the_kubeadm_command_names_the_certificate_directory(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("kubeadm", store, tmp_path, pki=store.expired)
    host.path("/srv").mkdir()
    host.path("/etc/kubernetes/pki").rename(host.path("/srv/pki"))
    for path in host.path("/etc/kubernetes/manifests").iterdir():
        path.write_text(path.read_text().replace("/etc/kubernetes/pki", "/srv/pki"))
    said = diagnosed(host, monkeypatch).next_command
    assert said.startswith(f"sudo kubeadm certs renew all --cert-dir {host.path('/srv/pki')} ")


@pytest.mark.slow
@pytest.mark.parametrize("layout", [each for each in LAYOUTS if each != "k3s-sqlite"])
def test_without_a_quorum_the_others_come_first(
    layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path)
    options = ConnectionOptions.of([f"https://127.0.0.1:{store.port}", "https://10.0.0.2:2379"])
    chosen = discover(host.root).chosen
    assert chosen is not None
    (own,) = members.ask(ConnectionOptions.of(chosen.client_urls[:1], chosen.credentials), SystemClock()).healths
    late = errors.DeadlineExceeded("no answer in time")
    silent = EndpointHealth(options.endpoints[1], problem=errors.EndpointUnreachable("no answer"))
    answers = LiveFacts((replace(own, problem=late), silent))
    said = diagnosed(host, monkeypatch, answers)
    assert said.cause == "quorum-lost"
    assert said.next_command.startswith("ssh 10.0.0.2 sudo backstay doctor")


@pytest.mark.parametrize("layout", ["kubeadm", "openshift"])
@pytest.mark.parametrize(
    ("old", "new"),
    [("/var/lib/etcd", "/var/lib/etcd-new"), ("--data-dir=/var/lib/etcd", "--data-dir=/var/lib/etcd2")],
    ids=["both", "flag"],
)
def test_a_manifest_with_a_wrong_directory_is_corrected_and_nothing_restored(
    old: str, new: str, layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path, serves=False)
    manifest = next(each for each in host.path("/etc/kubernetes/manifests").iterdir() if each.name.startswith("etcd"))
    manifest.write_text(manifest.read_text().replace(old, new))
    assert diagnosed(host, monkeypatch).repair is None, (
        "the data may be of another etcd, because its member has another name"
    )
    manifest.write_text(manifest.read_text().replace("--name=one", f"--name={stored(host.data).members[0].name}"))
    said = diagnosed(host, monkeypatch)
    assert said.cause == "wrong-directory"
    repair(said, host)
    chosen = discover(host.root).chosen
    assert chosen is not None
    assert (chosen.data_dir, chosen.unmounted) == (host.data, ())


@pytest.mark.parametrize("place", ["drop-in", "environment", "nowhere"])
def test_the_file_of_a_unit_that_names_the_wrong_directory_is_the_one_that_is_corrected(
    place: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("systemd", store, tmp_path, serves=False)
    drop_in = host.path("/etc/systemd/system/etcd.service.d/override.conf")
    told = " --data-dir=/data/old" if place == "drop-in" else ""
    drop_in.write_text(drop_in.read_text().replace(" --data-dir=/data/etcd", told))
    drop_in.write_text(drop_in.read_text().replace("--name=one", f"--name={stored(host.data).members[0].name}"))
    if place == "environment":
        host.write("/etc/etcd.env", "ETCD_DATA_DIR='/data/old'\n")
        host.write("/etc/systemd/system/etcd.service.d/x.conf", "[Service]\nEnvironmentFile=-/etc/etcd.env\n")
    corrected_by(diagnosed(host, monkeypatch), host)
    chosen = discover(host.root).chosen
    assert chosen is not None
    assert chosen.data_dir == host.data


@pytest.mark.parametrize("layout", ["k3s-etcd", "rke2"])
@pytest.mark.parametrize("told", ["data-dir: /mnt/typo\n", ""], ids=["other", "forgotten"])
def test_a_server_that_would_start_empty_is_pointed_to_its_existing_data(
    told: str, layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path, serves=False)
    program = layout.partition("-")[0]
    host.path("/mnt").mkdir()
    host.path(f"/var/lib/rancher/{program}").rename(host.path("/mnt/moved"))
    shutil.copytree(host.path("/mnt/moved/server/db/etcd"), host.path("/var/lib/etcd"))  # of an older installation
    host.write(f"/etc/rancher/{program}/config.yaml", f"token-file: /var/lib/rancher/{program}/token\n{told}")
    corrected_by(diagnosed(host, monkeypatch), host)
    chosen = discover(host.root).chosen
    assert chosen is not None
    assert chosen.found_in in (
        host.path("/mnt/moved/server/db/etcd"),
        host.path("/mnt/moved/agent/pod-manifests/etcd.yaml"),
    )


def repair(said: Diagnosis, host: HostOfFiles) -> None:
    """Make the changes of the repair, without starting anything."""
    assert said.repair is not None, said
    for step in said.repair.steps:
        if not isinstance(step, Restart):
            step.apply(Machine(host, LocalDisk(), SystemClock(), None, lambda _: None))


def corrected_by(said: Diagnosis, host: HostOfFiles) -> None:
    """Repair the directory, and check that etcd would be restarted."""
    assert said.cause == "wrong-directory"
    assert isinstance(said.repair.steps[-1], Restart)
    repair(said, host)


@pytest.mark.parametrize(
    ("text", "command"),
    [("kind: Pod\n\tspec: {}\n", "sudo cat -nT /"), ("", "sudo kubeadm init phase etcd local")],
    ids=["tab", "empty"],
)
def test_a_manifest_that_no_kubelet_can_read_is_the_cause(
    text: str, command: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("kubeadm", store, tmp_path, serves=False)
    host.path("/etc/kubernetes/manifests/etcd.yaml").write_text(text)
    said = diagnosed(host, monkeypatch)
    assert said.cause == "manifest-missing"
    assert said.next_command.startswith(command)


def test_a_broken_api_server_manifest_is_not_blamed_for_a_missing_etcd_manifest(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("kubeadm", store, tmp_path, serves=False)
    host.path("/etc/kubernetes/manifests/etcd.yaml").unlink()
    host.path("/etc/kubernetes/manifests/kube-apiserver.yaml").write_text("kind: Pod\n\tspec: {}\n")
    said = diagnosed(host, monkeypatch)
    assert said.cause == "manifest-missing"
    assert said.next_command.startswith("sudo kubeadm init phase etcd local")


@pytest.mark.parametrize("layout", ["kubeadm", "external", "openshift", "rke2"])
def test_a_copy_of_a_manifest_is_named_before_it_runs(
    layout: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path)
    manifest = sorted(host.root.glob("**/*manifests/*.yaml"))[0]
    copy = manifest.with_name(f"{manifest.name}.backup")
    copy.write_bytes(manifest.read_bytes())
    said = diagnosed(host, monkeypatch)
    assert said.cause == "manifest-copy"
    repair(said, host)
    assert (manifest.exists(), copy.exists(), discover(host.root).copies()) == (True, False, ())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("layout", "command"),
    [
        ("kubeadm", "sudo systemctl start kubelet   # recovery requires the kubelet"),
        ("systemd", "sudo backstay recover"),
        ("k3s-etcd", "sudo backstay recover --from DATA"),
        ("rke2", "sudo backstay recover --from DATA"),
        ("openshift", "sudo backstay recover --from /"),
    ],
)
def test_after_a_power_cut_the_members_own_files_are_preferred_to_the_backup(
    layout: str, command: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of(layout, store, tmp_path, serves=False)
    put_back_older_database(host.data, 60, tmp_path / "scratch")
    said = diagnosed(host, monkeypatch)
    assert said.cause == "database-behind"
    assert command.replace("DATA", str(host.data)) in said.next_command


@pytest.mark.slow
@pytest.mark.parametrize("told", ["configuration", "unit"])
@pytest.mark.parametrize("layout", ["k3s-etcd", "rke2"])
def test_a_joining_server_is_not_advised_to_bootstrap_a_cluster(
    layout: str, told: str, store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A reset would bootstrap a second cluster beside the existing one."""
    host = host_of(layout, store, tmp_path, serves=False)
    program = layout.partition("-")[0]
    if told == "configuration":
        host.write(f"/etc/rancher/{program}/config.yaml", "server: https://10.0.0.1:6443\n")
    else:
        unit = next(host.path("/usr/local/lib/systemd/system").iterdir())
        unit.write_text(unit.read_text().replace(" server\n", " server '--server' 'https://10.0.0.1:6443'\n"))
    put_back_older_database(host.data, 60, tmp_path / "scratch")
    command, _, otherwise = diagnosed(host, monkeypatch).next_command.partition("   # ")
    assert command == "sudo backstay recover --join https://10.0.0.1:2379"
    assert "unless all other servers are lost" in otherwise


def test_unreadable_files_lead_to_sudo_and_are_not_reported_as_damage(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A directory that cannot be listed is not an empty directory."""
    host = host_of("kubeadm", store, tmp_path, serves=False)
    monkeypatch.setattr("backstay.doctor.probes.machine.is_closed", lambda path: True)
    said = diagnosed(host, monkeypatch)
    assert (said.cause, said.next_command) == ("no-access", "sudo backstay doctor")


def test_a_damaged_member_of_three_restores_nothing_while_the_others_are_unknown(
    store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = host_of("kubeadm", store, tmp_path, serves=False)
    manifest = host.path("/etc/kubernetes/manifests/etcd.yaml")
    three = f"{PEERS},two=https://127.0.0.2:{NOBODY_LISTENS},three=https://127.0.0.3:{NOBODY_LISTENS}"
    manifest.write_text(manifest.read_text().replace(PEERS, three))
    put_back_older_database(host.data, 60, tmp_path / "scratch")
    said = diagnosed(host, monkeypatch)
    assert said.cause == "database-behind"
    assert "Unknown: whether the other members in --initial-cluster still exist" in said.sentence
    assert (said.next_command, bool(said.decision)) == ("sudo backstay recover --look", True)
