"""The hosts of one case, in a private network, and what they serve. Only cp1 has an API server.

A cluster is installed once for each layout. Each case starts on a copy of its files, which include a backup.
"""

import contextlib
import fcntl
import json
import ssl
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import trustme
from cryptography.hazmat.primitives.asymmetric import ec

from backstay.errors import BackstayError
from backstay.etcd import Client, ConnectionOptions
from backstay.etcd.connection_options import Credentials
from tests.outages import fork_server
from tests.outages.hosts import API_SERVER, ETCD, INSTALLATIONS, KUBERNETES, Authorities, Host
from tests.outages.kubelet import IMAGES
from tests.outages.systemd import PACKAGED_UNITS
from tests.support.harness import peers
from tests.support.hosts.kubelet import DATA
from tests.support.life import kubeadm
from tests.support.life.client import FAILURES, ApiServer
from tests.support.life.machine import CAPTURED, Machine, Screen, eventually, read_screen
from tests.support.life.site import plug_in, private_network, unplug
from tests.support.life.stand_ins import answering, ssh
from tests.support.samples.released_program import ROOT

SAVED, LATER = (frozenset(f"{age}-{number}" for number in range(5)) for age in ("saved", "later"))
"""The ConfigMaps that were acknowledged before the backup, and after it."""
_CONFIG_MAPS = b"/registry/configmaps/default/"
_INSTALLED = (
    *("etc/kubernetes", "etc/etcd.env", "etc/ssl/etcd", "etc/systemd/system", PACKAGED_UNITS[1:], "etc/machine-id"),
    *("etc/backstay", "var/lib/backstay", "mnt/backups", DATA[1:]),
)


class Layout(NamedTuple):
    installation: str
    size: int

    def __str__(self) -> str:
        return f"{self.installation}-{self.size}"


class Run(NamedTuple):
    """The directories that all cases of a run share: for the templates, and with the socket of `fork_server`."""

    templates: Path
    commands: Path


@dataclass(frozen=True, kw_only=True)
class Served:
    """The answer of a member that has a quorum. A learner, or a member that has never started, has no name in `members`."""

    cluster: int
    members: tuple[str, ...]
    has_alarm: bool
    config_maps: frozenset[str]


class Cluster:
    """`hosts` are those that are not gone. `api_hosts` are those on which kubectl must work."""

    def __init__(self, layout: Layout, run: Run, opened: contextlib.ExitStack) -> None:
        self.layout, self._commands = layout, run.commands
        template = self._template = run.templates / str(layout)
        self._shared = Path(opened.enter_context(tempfile.TemporaryDirectory()))  # a socket needs a short path
        self._shared.chmod(0o755)
        self._authorities = Authorities(*(_load_authority(template / name) for name in Authorities._fields))
        self._administrator = self._authorities.kubernetes.issue_cert(
            "admin", common_name="admin", organization_name="system:masters"
        )
        self._tls = ssl.create_default_context(cadata=self._authorities.kubernetes.cert_pem.bytes().decode())
        self._administrator.configure_cert(self._tls)
        self._etcd_credentials = self._write_etcd_credentials()
        opened.enter_context(private_network())
        opened.enter_context(answering(self._shared, self._answer))
        self.names = [f"cp{number}" for number in range(1, layout.size + 1)]
        self.hosts = [self._new_host(name, opened) for name in self.names]
        self.api_hosts = self.hosts[:1]

    def host(self, name: str) -> Host:
        return next(host for host in self.hosts if name in (host.name, host.machine.address))

    def lose(self, host: Host) -> None:
        self.hosts.remove(host)
        unplug(host.machine)
        host.opened.close()

    @contextlib.contextmanager
    def client(self, host: Host, seconds: float = 10.0) -> Iterator[Client]:
        options = ConnectionOptions.of([kubeadm.url_of(host.machine, 2379)], self._etcd_credentials)
        with Client(replace(options, dial_timeout_seconds=seconds, command_timeout_seconds=seconds)) as client:
            yield client

    def served_by(self, host: Host) -> Served | None:
        if host.process(ETCD) is None:
            return None
        with contextlib.suppress(BackstayError), self.client(host, 2.0) as client:
            found = client.kv.range(_CONFIG_MAPS, range_end=_CONFIG_MAPS + b"\xff", keys_only=True)
            members = client.cluster.members().members
            return Served(
                cluster=found.header.cluster_id,
                members=tuple(sorted("" if member.is_learner else member.name for member in members)),
                has_alarm=bool(client.maintenance.status().errors),
                config_maps=frozenset(item.key.removeprefix(_CONFIG_MAPS).decode() for item in found.items),
            )
        return None

    def api_server(self, host: Host) -> ApiServer:
        return ApiServer(host.machine.address, self._tls)

    def is_ready(self, host: Host) -> bool:
        """Whether the API server of `host` is ready."""
        return host.process(API_SERVER) is not None and self.api_server(host).is_ready()

    def kubectl(self, host: Host, line: str) -> Screen:
        command = f"/opt/kubernetes/kubectl --kubeconfig {kubeadm.ADMIN_CONF} --request-timeout 20s {line}"
        return read_screen(host.machine.start(command.split(), {}, **CAPTURED))

    def type(self, host: Host, line: str) -> tuple[Screen, dict[str, Any]]:
        """Type a line as the user of `host`. Returns the screen, and the JSON form of the last result that backstay has shown."""
        shown = self._shared / fork_server.SHOWN
        shown.write_text("{}")
        shown.chmod(0o666)
        screen = read_screen(host.machine.log_in(line, {}, **CAPTURED))
        return screen, json.loads(shown.read_text())

    def add_api_server(self, host: Host) -> None:
        kubeadm.write_account_keys(host.machine, [ec.generate_private_key(ec.SECP256R1())])
        kubeadm.write_admin_conf(host.machine, self._authorities.kubernetes, self._administrator)
        host.install_api_server([each.machine for each in self.hosts])

    def initial_cluster(self, hosts: Sequence[Host]) -> str:
        return ",".join(f"{host.name}={kubeadm.url_of(host.machine, 2380)}" for host in hosts)

    def add_member(self, host: Host) -> None:
        """As `etcdctl member add` does. etcd refuses that in its first seconds."""

        def is_added() -> bool:
            with contextlib.suppress(BackstayError), self.client(self.hosts[0]) as client:
                url = kubeadm.url_of(host.machine, 2380)
                known = any(url in member.peer_urls for member in client.cluster.members().members)
                return known or bool(client.cluster.add((url,)))
            return False

        eventually(is_added, "etcd accepts no member")

    def copy_template(self) -> None:
        for host in self.hosts:
            host.machine.do(f"tar -C / -xf /opt/template/{host.name}.tar")

    def boot(self) -> None:
        """Start the hosts of a copied template, and let a client write what the backup lacks."""
        for host in self.hosts:
            host.boot()
        self._write(LATER)

    def install(self) -> None:
        """Install a new cluster, back it up as README says, and save its files as the template."""
        first = self.hosts[0]
        self.add_api_server(first)
        for number, host in enumerate(self.hosts):
            # kubeadm starts one member alone, and adds the others.
            joins = number > 0 and self.layout.installation == "kubeadm"
            members = self.hosts[: number + 1] if self.layout.installation == "kubeadm" else self.hosts
            if joins:
                self.add_member(host)
            host.install_etcd(self.initial_cluster(members), joins=joins)
            host.boot()
        self._write(SAVED)
        first.machine.do(
            "mkdir /mnt/backups; backstay config init --to /mnt/backups /etc/backstay/backstay.toml; backstay backup"
        )
        for host in self.hosts:
            host.stop(ETCD)
            files = " ".join(name for name in _INSTALLED if host.machine.path(f"/{name}").exists())
            host.machine.do(f"rm -f {DATA}/member/wal/*.tmp")
            host.machine.do(f"tar -C / --sparse -cf /opt/template/{host.name}.tar {files}")

    def _write(self, names: frozenset[str]) -> None:
        """Create ConfigMaps through the API server, and wait until each member has them."""
        server = self.api_server(self.hosts[0])

        def are_written() -> bool:
            with contextlib.suppress(*FAILURES):
                for name in sorted(names):
                    server.put("default", "configmaps", name, 1)
                return server.is_ready()
            return False

        def has_them(host: Host) -> bool:
            return (served := self.served_by(host)) is not None and names <= served.config_maps

        eventually(are_written, "the API server accepts no writes")
        eventually(lambda: all(map(has_them, self.hosts)), "a member does not catch up")

    def _new_host(self, name: str, opened: contextlib.ExitStack) -> Host:
        kind = INSTALLATIONS[self.layout.installation]
        etcd = peers.peer(kind.release).etcd.parent
        kubernetes = (peers.tool(KUBERNETES).directory / API_SERVER).resolve().parent
        mounts = {"/opt/site": self._shared, "/opt/template": self._template, "/opt/kubernetes": kubernetes}
        mounts |= {fork_server.SOCKETS: self._commands, str(ROOT): ROOT, sys.prefix: Path(sys.prefix)}
        if self.layout.installation == "kubeadm":
            mounts |= {IMAGES[ETCD]: etcd, IMAGES[API_SERVER]: kubernetes}
        else:
            mounts["/opt/etcd"] = etcd
        machine = Machine(name, f"10.9.0.{name[-1]}", self._shared / name, mounts, has_kubelet=False)
        opened.callback(machine.destroy)
        plug_in(machine)
        machine.write("/usr/local/sbin/backstay", fork_server.CLIENT, 0o755)
        machine.write(
            "/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"10.9.0.{one[-1]} {one}\n" for one in self.names)
        )
        machine.do(f"rm -r /var/log/pods/*; mount -t tmpfs -o mode=755 none {PACKAGED_UNITS}")
        host = kind(machine, self._authorities)
        opened.enter_context(host.opened)
        return host

    def _write_etcd_credentials(self) -> Credentials:
        issued = self._authorities.etcd.issue_cert("referee", common_name="referee")
        blobs = {
            "ca": self._authorities.etcd.cert_pem,
            "cert": issued.cert_chain_pems[0],
            "key": issued.private_key_pem,
        }
        for name, blob in blobs.items():
            blob.write_to_path(self._shared / name)
        return Credentials(*(str(self._shared / name) for name in blobs))

    def _answer(self, machine: str, words: Sequence[str], streams: Sequence[int]) -> Screen:
        program, *arguments = words
        if program == "ssh":
            return ssh([host.machine for host in self.hosts], arguments, streams)
        if program == "kubeadm":
            return self._kubeadm(self.host(machine), arguments)
        return getattr(self.host(machine).systemd, program)(arguments)

    def _kubeadm(self, host: Host, words: Sequence[str]) -> Screen:
        """Only `certs renew`, which here renews every certificate of the host."""
        if words[:2] != ["certs", "renew"]:
            return Screen(1, "this stand-in for kubeadm only renews certificates\n")
        for use, (certificate, _) in host.certificates.items():
            if host.machine.path(certificate).exists():
                host.issue(use)
        return Screen(0, "")


def require_template(layout: Layout, run: Run) -> None:
    """The first caller installs a cluster with this layout, and other processes wait for that."""
    template = run.templates / str(layout)
    template.mkdir(parents=True, exist_ok=True)
    with (template / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (template / "complete").exists():
            for name in Authorities._fields:
                _save_authority(trustme.CA(), template / name)
            with contextlib.ExitStack() as opened:
                Cluster(layout, run, opened).install()
            (template / "complete").touch()


def _save_authority(authority: trustme.CA, stem: Path) -> None:
    authority.cert_pem.write_to_path(stem.with_suffix(".crt"))
    authority.private_key_pem.write_to_path(stem.with_suffix(".key"))


def _load_authority(stem: Path) -> trustme.CA:
    return trustme.CA.from_pem(stem.with_suffix(".crt").read_bytes(), stem.with_suffix(".key").read_bytes())
