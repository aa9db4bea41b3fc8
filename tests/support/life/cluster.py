"""A kubeadm-style control plane with a real etcd and kube-apiserver as static pods, but no controllers or workers."""

import re
import ssl
import string
from collections.abc import Sequence
from datetime import timedelta

import trustme
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.harness import peers
from tests.support.hosts.installers import INSTALLERS
from tests.support.hosts.kubelet import DATA, MANIFESTS, PKI
from tests.support.kubernetes.encrypted_values import configuration
from tests.support.life.client import ApiServer
from tests.support.life.kubeadm import (
    api_server_flags,
    url_of,
    write_account_keys,
    write_admin_conf,
    write_authority,
    write_pod,
)
from tests.support.life.machine import CAPTURED, Machine, Screen, eventually, read_screen
from tests.support.life.plans import Setup
from tests.support.life.site import Site

ENCRYPTION = "/etc/kubernetes/enc/enc.yaml"
PASSWORD = "of-a-test"
_ETCDCTL = (
    f"/opt/etcd/etcdctl --endpoints https://127.0.0.1:2379 --cacert {PKI}/etcd/ca.crt "
    f"--cert {PKI}/etcd/healthcheck-client.crt --key {PKI}/etcd/healthcheck-client.key"
)
_METRICS = "bash -c 'exec 3<>/dev/tcp/127.0.0.1/2381; printf \"GET /metrics HTTP/1.0\\r\\n\\r\\n\" >&3; cat <&3'"
_ETCD_CLIENTS = {"etcd/healthcheck-client": "kube-etcd-healthcheck-client", "apiserver-etcd-client": "kube-apiserver"}


class Cluster:
    """A kubeadm-style cluster. `members` are the machines that run etcd, and `api_machine` is the API server's machine
    if it runs separately.
    """

    def __init__(self, setup: Setup, site: Site) -> None:
        self.setup, self._site = setup, site
        self._authority, self._etcd_authority = trustme.CA(), trustme.CA()
        self._administrator = self._authority.issue_cert(
            "admin", common_name="admin", organization_name="system:masters"
        )
        self._tls = ssl.create_default_context(cadata=self._authority.cert_pem.bytes().decode())
        self._administrator.configure_cert(self._tls)
        self._account_keys = [ec.generate_private_key(ec.SECP256R1())]
        self._letters = iter(string.ascii_lowercase)
        self.encryption_keys = [self.new_encryption_key()]
        self.members = [site.boot(f"cp{number}", number) for number in range(1, setup.hosts + 1)]
        self.cut_off: set[str] = set()
        """The names of the members that are partitioned from all other members."""
        self.api_machine = site.boot("api", 100) if setup.is_apart else None
        self.numbers = iter(range(setup.hosts + 1, 100))
        """The numbers from which the names and addresses of new machines are derived."""

    def start(self) -> None:
        first, *others = self.members
        self.members[:] = [first]
        self._install_etcd(first, joins=False)
        self.await_etcd()
        for machine in others:
            self._add_member(machine)
        if self.setup.has_passwords:
            for user in ("root", *_ETCD_CLIENTS.values()):
                self.etcdctl(f"user add {user}:{PASSWORD}", f"user grant-role {user} root")
            self.etcdctl("auth enable")
        for machine in self.api_machines:
            self.install_api_server(machine)
        self.await_api_servers()

    @property
    def api_machines(self) -> list[Machine]:
        return [self.api_machine] if self.api_machine else list(self.members)

    def api_servers(self) -> list[ApiServer]:
        """Return a client for each API server, using the administrator certificate issued at installation."""
        return [ApiServer(machine.address, self._tls) for machine in self.api_machines]

    def api_server_for_token(self, token: str) -> ApiServer:
        tls = ssl.create_default_context(cadata=self._authority.cert_pem.bytes().decode())
        return ApiServer(self.api_machines[0].address, tls, token)

    def await_etcd(self) -> None:
        for machine in self.members:
            eventually(lambda on=machine: _etcdctl(on, "endpoint health").status == 0, f"{machine.name} has no etcd")

    def serving(self) -> list[str]:
        """Return the names of the members that respond to a linearizable read."""
        return [machine.name for machine in self.members if _etcdctl(machine, "endpoint health").status == 0]

    def await_disconnect(self) -> None:
        """Wait until the two remaining members have noticed that the third is disconnected. This takes real time,
        because etcd does not use the simulated clock.
        """

        def peers_of(machine: Machine) -> int:
            metrics = machine.do(_METRICS)
            return len(re.findall(r"^etcd_network_active_peers\S+ 1$", metrics, re.MULTILINE))

        eventually(lambda: sum(map(peers_of, self.members)) == 2, "etcd does not miss the lost member")

    def await_api_servers(self) -> None:
        for server in self.api_servers():
            eventually(server.is_ready, f"the API server at {server.address} is not ready")

    def etcdctl(self, *commands: str) -> str:
        """Run each etcdctl command, assert that it succeeds and return the output of the last one."""
        for command in commands:
            screen = _etcdctl(self.members[0], command)
            assert screen.status == 0, screen.text
        return screen.text

    def change_password(self, user: str, password: str) -> None:
        self.members[0].do(f"echo {password} | {_ETCDCTL} user passwd {user} --interactive=false")

    def remove(self, machine: Machine) -> None:
        """Remove a machine from the etcd cluster, like `kubeadm reset`."""
        (row,) = (row for row in self.etcdctl("member list").splitlines() if f", {machine.name}, " in row)
        self.members.remove(machine)
        remove = f"member remove {row.partition(',')[0]}"
        eventually(lambda: _etcdctl(self.members[0], remove).status == 0, "etcd removes no member")

    def join(self, machine: Machine) -> None:
        """Add a machine to the control plane, like `kubeadm join --control-plane`."""
        self._add_member(machine)
        if not self.setup.is_apart:
            self.install_api_server(machine)
            self.await_api_servers()

    def _add_member(self, machine: Machine) -> None:
        add = f"member add {machine.name} --peer-urls {url_of(machine, 2380)}"
        eventually(lambda: _etcdctl(self.members[0], add).status == 0, "etcd accepts no member")
        self.members.append(machine)
        self._install_etcd(machine, joins=True)
        self.await_etcd()

    def new_encryption_key(self, name: str = "") -> str:
        letter = next(self._letters)
        return f"aescbc:{name or f'key-{letter}'}:{letter}"

    def write_encryption_keys(self, keys: Sequence[str]) -> None:
        for machine in self.api_machines:
            machine.write(ENCRYPTION, configuration(*keys), 0o600)

    def add_account_key(self) -> None:
        """Add a new service account signing key. The old keys remain valid for verifying tokens."""
        self._account_keys.insert(0, ec.generate_private_key(ec.SECP256R1()))

    def renew_certificates(self) -> None:
        """Renew the certificates like `kubeadm certs renew all`, and restart each pod as kubeadm instructs."""
        for machine in self.members:
            self._issue_for_etcd(machine)
            self.restart(machine, "etcd")
            self.await_etcd()
        self.reinstall_api_servers()

    def reinstall_api_servers(self) -> None:
        for machine in self.api_machines:
            self.install_api_server(machine)
        self.await_api_servers()

    def restart(self, machine: Machine, pod: str) -> None:
        manifest = self.stop(machine, pod)
        machine.write(f"{MANIFESTS}/{pod}.yaml", manifest, 0o600)

    def stop(self, machine: Machine, pod: str) -> str:
        """Stop a static pod by removing its manifest, and return the manifest. An API server is killed, because a
        graceful shutdown would wait for its clients.
        """
        file = machine.path(f"{MANIFESTS}/{pod}.yaml")
        manifest = file.read_text() if file.exists() else ""
        file.unlink(missing_ok=True)
        if pod != "etcd":
            machine.do(f"pkill --signal KILL --exact {pod} || true")
        eventually(lambda: not machine.do(f"pgrep --exact {pod} || true"), f"{pod} does not end")
        return manifest

    def _install_etcd(self, machine: Machine, *, joins: bool) -> None:
        self._issue_for_etcd(machine)
        machine.path(DATA).mkdir(0o700)
        members = ",".join(f"{member.name}={url_of(member, 2380)}" for member in self.members)
        flags = INSTALLERS["kubeadm"].flags_of(machine.name, machine.address, members, joins=joins)
        write_pod(machine, "etcd", f"{peers.newest().version}-0", flags, [DATA, f"{PKI}/etcd"])

    def install_api_server(self, machine: Machine) -> None:
        """Rewrite the API server's certificates, configuration and manifest, which restarts it."""
        self.stop(machine, "kube-apiserver")
        self._issue_for_api_server(machine)
        etcds = [url_of(member, 2379) for member in self.members] if self.api_machine else ["https://127.0.0.1:2379"]
        flags = api_server_flags(machine, etcds)
        mounts = [PKI]
        if self.setup.is_encrypted:
            machine.write(ENCRYPTION, configuration(*self.encryption_keys), 0o600)
            flags["encryption-provider-config"] = ENCRYPTION
            mounts.append(ENCRYPTION.rpartition("/")[0])
        write_pod(machine, "kube-apiserver", f"v{peers.newest_kubernetes().version}", flags, mounts)

    def _issue_for_etcd(self, machine: Machine) -> None:
        write_authority(machine, "etcd/ca", self._etcd_authority)
        for name in ("etcd/server", "etcd/peer"):
            self._issue(machine, name, self._etcd_authority, machine.name)
        for name, user in _ETCD_CLIENTS.items():
            self._issue(machine, name, self._etcd_authority, user)

    def _issue_for_api_server(self, machine: Machine) -> None:
        write_authority(machine, "ca", self._authority)
        self._issue(machine, "apiserver", self._authority, "kube-apiserver")
        if machine is self.api_machine:
            machine.write(f"{PKI}/etcd/ca.crt", self._etcd_authority.cert_pem.bytes())
            self._issue(machine, "apiserver-etcd-client", self._etcd_authority, "kube-apiserver")
        write_account_keys(machine, self._account_keys)
        write_admin_conf(machine, self._authority, self._administrator)

    def _issue(self, machine: Machine, name: str, authority: trustme.CA, common_name: str) -> None:
        """Issue a certificate that is valid for a year of simulated time and is also valid by the real clock that etcd uses."""
        hosts = (machine.address, machine.name, "127.0.0.1", "localhost")
        issued = authority.issue_cert(*hosts, common_name=common_name, not_after=self._site.now + timedelta(days=365))
        machine.write(f"{PKI}/{name}.crt", issued.cert_chain_pems[0].bytes())
        machine.write(f"{PKI}/{name}.key", issued.private_key_pem.bytes(), 0o600)


def _etcdctl(machine: Machine, command: str) -> Screen:
    return read_screen(machine.start(f"{_ETCDCTL} {command}".split(), {}, **CAPTURED))
