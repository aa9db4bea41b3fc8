"""A control-plane host, as kubeadm installs it or with systemd units. Both kinds have one interface, for the faults."""

import contextlib
import re
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import ClassVar, NamedTuple

import trustme
import yaml

from tests.outages.kubelet import MachineKubelet
from tests.outages.systemd import PACKAGED_UNITS, UNITS, Systemd
from tests.support.harness import peers
from tests.support.hosts import container_runtime
from tests.support.hosts.installers import INSTALLERS
from tests.support.hosts.kubelet import DATA, MANIFESTS, PKI
from tests.support.life import kubeadm
from tests.support.life.machine import Machine, eventually

ETCD, API_SERVER = "etcd", "kube-apiserver"
KUBERNETES = "kubernetes-1.34"
QUOTA_MIB = 16
_ETCD_FLAGS = {"heartbeat-interval": "100", "election-timeout": "1000", "quota-backend-bytes": str(QUOTA_MIB << 20)}
_API_FLAGS = {"watch-cache": "false", "enable-priority-and-fairness": "false"}
"""Without these parts, an API server takes less processor time."""


class Authorities(NamedTuple):
    etcd: trustme.CA
    kubernetes: trustme.CA


class Host(ABC):
    """`systemd` exists after `boot`. The keys of `certificates` are their uses: server, peer, admin, api-client and api-server."""

    release: ClassVar[str]
    etcd_authority: ClassVar[tuple[str, str]]
    """The files of etcd's CA and of its key."""
    owner: ClassVar[str]
    """etcd's user."""

    def __init__(self, machine: Machine, authorities: Authorities) -> None:
        self.machine, self.name, self.authorities = machine, machine.name, authorities
        self.opened = contextlib.ExitStack()
        self.certificates = self._etcd_certificates() | {"api-server": _pair("apiserver")}

    def boot(self) -> None:
        """Start all services. They run until `opened` is closed."""
        self.systemd = Systemd(self.machine)
        self.opened.callback(self.machine.destroy)
        for service in self.systemd.services.values():
            service.start(waits=False)
            self.opened.callback(service.stop, kills=True)

    def systemctl(self, line: str) -> None:
        screen = self.systemd.systemctl(line.split())
        assert screen.status == 0, screen.text

    def issue(self, use: str, *, days: int = 365, authority: trustme.CA | None = None) -> None:
        """Write a certificate that is valid for so many more `days`."""
        authority = authority or (self.authorities.kubernetes if use == "api-server" else self.authorities.etcd)
        end = datetime.now(UTC) + timedelta(days=days)
        names = (self.machine.address, self.name, "127.0.0.1", "localhost")
        issued = authority.issue_cert(
            *names, common_name=self.name, not_before=end - timedelta(days=366), not_after=end
        )
        certificate, key = self.certificates[use]
        self.machine.write(certificate, issued.cert_chain_pems[0].bytes())
        self.machine.write(key, issued.private_key_pem.bytes(), 0o600)
        self.machine.do(f"chown {self.owner} {certificate} {key}")

    def install_etcd(self, members: str, *, joins: bool) -> None:
        """`members` is its --initial-cluster."""
        certificate, key = self.etcd_authority
        self.machine.write(certificate, self.authorities.etcd.cert_pem.bytes())
        self.machine.write(key, self.authorities.etcd.private_key_pem.bytes(), 0o600)
        self._install_etcd(members, joins=joins)
        for use in self._etcd_certificates():
            self.issue(use)
        self.machine.do(f"install -d -m 700 -o {self.owner} -g {self.owner} {DATA}")

    def install_api_server(self, members: Sequence[Machine]) -> None:
        kubeadm.write_authority(self.machine, "ca", self.authorities.kubernetes)
        self.issue("api-server")
        self._install_api_server(members)

    @abstractmethod
    def process(self, program: str) -> subprocess.Popen[bytes] | None:
        """None if the program does not run."""

    @abstractmethod
    def is_supervised(self, program: str) -> bool:
        """Whether something starts the program when it does not run."""

    @abstractmethod
    def starts(self, program: str) -> int:
        """A number that grows with each start of the program."""

    @abstractmethod
    def flag(self, program: str, name: str) -> str | None: ...

    @abstractmethod
    def set_flag(self, program: str, name: str, value: str | None) -> None:
        """Edit the file of the program. None removes the flag."""

    @abstractmethod
    def stop(self, program: str) -> None:
        """End the program in order. It stays down until `start`."""

    @abstractmethod
    def start(self, program: str) -> None:
        """Let the supervisor try to start the program, and do not wait."""

    @abstractmethod
    def end_pauses(self) -> None:
        """Let the time pass until the supervisor tries a failing program again. Long pauses save processor time."""

    @abstractmethod
    def _etcd_certificates(self) -> dict[str, tuple[str, str]]: ...

    @abstractmethod
    def _install_etcd(self, members: str, *, joins: bool) -> None: ...

    @abstractmethod
    def _install_api_server(self, members: Sequence[Machine]) -> None: ...

    def _write_unit(self, name: str, *lines: str) -> None:
        text = "\n".join(
            ["[Service]", *lines, "Restart=always", "RestartSec=15", "[Install]", "WantedBy=multi-user.target\n"]
        )
        self.machine.write(f"{PACKAGED_UNITS}/{name}.service", text)
        wants = f"{UNITS}/multi-user.target.wants"
        self.machine.do(f"mkdir -p {wants}; ln -sf {PACKAGED_UNITS}/{name}.service {wants}")


class KubeadmHost(Host):
    """etcd and the API server are static pods. The API server uses only the etcd of its own host."""

    release = "3.6.16"
    etcd_authority = (f"{PKI}/etcd/ca.crt", f"{PKI}/etcd/ca.key")
    owner = "root"

    def boot(self) -> None:
        self.machine.do("ln -s /bin/sleep /opt/kubelet; ln -s ssh /usr/local/sbin/kubeadm")
        images = [f"registry.k8s.io/{name}:{tag}" for name, tag in self._tags().items()]
        self.opened.enter_context(container_runtime.serving(self.machine.path("/"), [*images, container_runtime.PAUSE]))
        super().boot()
        self.kubelet = MachineKubelet(self.machine, self.systemd.services["kubelet"])
        self.opened.callback(self.kubelet.close)

    def process(self, program: str) -> subprocess.Popen[bytes] | None:
        return self.kubelet.process(program)

    def is_supervised(self, program: str) -> bool:
        return self.systemd.services["kubelet"].is_wanted and self.machine.path(manifest_of(program)).exists()

    def starts(self, program: str) -> int:
        return self.kubelet.launches[program]

    def flag(self, program: str, name: str) -> str | None:
        found = re.search(rf"--{name}=(\S+)", self.machine.path(manifest_of(program)).read_text())
        return found[1] if found else None

    def set_flag(self, program: str, name: str, value: str | None) -> None:
        pod = yaml.safe_load(self.machine.path(manifest_of(program)).read_text())
        (container,) = pod["spec"]["containers"]
        container["command"] = _with_setting(container["command"], f"--{name}=", value)
        self.machine.write(manifest_of(program), yaml.safe_dump(pod), 0o600)

    def stop(self, program: str) -> None:
        self.kubelet.pause()
        if (process := self.process(program)) is not None:
            process.terminate() if program == ETCD else process.kill()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(10)
            process.kill()
        eventually(lambda: self.process(program) is None, f"{program} does not end")

    def start(self, program: str) -> None:
        self.kubelet.restart()
        self.kubelet.go_on()

    def end_pauses(self) -> None:
        self.kubelet.restart()

    def _etcd_certificates(self) -> dict[str, tuple[str, str]]:
        names = {
            "server": "etcd/server",
            "peer": "etcd/peer",
            "admin": "etcd/healthcheck-client",
            "api-client": "apiserver-etcd-client",
        }
        return {use: _pair(name) for use, name in names.items()}

    def _install_etcd(self, members: str, *, joins: bool) -> None:
        installer = INSTALLERS["kubeadm"]
        flags = installer.flags_of(self.name, self.machine.address, members, joins=joins) | _ETCD_FLAGS
        manifest = installer.files_of(flags)[manifest_of(ETCD)]
        self.machine.write(manifest_of(ETCD), re.sub(r"(?<=io/etcd:)\S+", self._tags()[ETCD], manifest), 0o600)
        self._write_unit("kubelet", "ExecStart=/opt/kubelet infinity")

    def _install_api_server(self, members: Sequence[Machine]) -> None:
        flags = kubeadm.api_server_flags(self.machine, ["https://127.0.0.1:2379"]) | _API_FLAGS
        kubeadm.write_pod(self.machine, API_SERVER, self._tags()[API_SERVER], flags, [PKI])

    def _tags(self) -> dict[str, str]:
        return {ETCD: f"{self.release}-0", API_SERVER: f"v{peers.tool(KUBERNETES).version}"}


class SystemdHost(Host):
    """etcd has kubespray's settings, and its own user. The API server is a unit too, and knows all members."""

    _INSTALLER = INSTALLERS["kubespray"]
    release = "3.5.35"
    etcd_authority = (f"{_INSTALLER.pki}/ca.pem", f"{_INSTALLER.pki}/ca-key.pem")
    owner = "etcd"

    def __init__(self, machine: Machine, authorities: Authorities) -> None:
        super().__init__(machine, authorities)
        machine.do("rm -r /etc/kubernetes/manifests; id etcd || useradd --system --no-log-init --user-group etcd")

    def process(self, program: str) -> subprocess.Popen[bytes] | None:
        return self.systemd.services[program].process

    def is_supervised(self, program: str) -> bool:
        return self.systemd.services[program].is_wanted

    def starts(self, program: str) -> int:
        service = self.systemd.services[program]
        return service.ends + (service.process is not None)

    def flag(self, program: str, name: str) -> str | None:
        file, prefix = self._place_of(program, name)
        found = re.search(rf"{prefix}(\S+)", self.machine.path(file).read_text())
        return found[1] if found else None

    def set_flag(self, program: str, name: str, value: str | None) -> None:
        file, prefix = self._place_of(program, name)
        lines = self.machine.path(file).read_text().splitlines()
        if program == ETCD:
            lines = _with_setting(lines, prefix, value)
        else:
            (number,) = (number for number, line in enumerate(lines) if line.startswith("ExecStart="))
            lines[number] = " ".join(_with_setting(lines[number].split(), prefix, value))
        self.machine.write(file, "".join(f"{line}\n" for line in lines))
        self.systemctl("daemon-reload")

    def stop(self, program: str) -> None:
        self.systemctl(f"stop {program}")

    def start(self, program: str) -> None:
        self.systemd.services[program].start(waits=False)

    def end_pauses(self) -> None:
        for service in self.systemd.services.values():
            if service.process is None:
                service.end_pause()

    def _place_of(self, program: str, name: str) -> tuple[str, str]:
        """The file with a flag, and the text before its value."""
        if program == ETCD:
            return self._INSTALLER.settings_file, f"ETCD_{name.upper().replace('-', '_')}="
        return f"{PACKAGED_UNITS}/{program}.service", f"--{name}="

    def _etcd_certificates(self) -> dict[str, tuple[str, str]]:
        names = {"server": "member", "peer": "member", "admin": "admin", "api-client": "node"}
        stems = {use: f"{self._INSTALLER.pki}/{name}-{self.name}" for use, name in names.items()}
        return {use: (f"{stem}.pem", f"{stem}-key.pem") for use, stem in stems.items()}

    def _install_etcd(self, members: str, *, joins: bool) -> None:
        installer = self._INSTALLER
        flags = installer.flags_of(self.name, self.machine.address, members, joins=joins) | _ETCD_FLAGS
        self.machine.write(installer.settings_file, installer.files_of(flags)[installer.settings_file])
        variables = f"EnvironmentFile={installer.settings_file}"
        self._write_unit(ETCD, "Type=notify", "User=etcd", variables, "ExecStart=/opt/etcd/etcd")

    def _install_api_server(self, members: Sequence[Machine]) -> None:
        flags = kubeadm.api_server_flags(self.machine, [kubeadm.url_of(member, 2379) for member in members])
        certificate, key = self.certificates["api-client"]
        flags |= {"etcd-cafile": self.etcd_authority[0], "etcd-certfile": certificate, "etcd-keyfile": key}
        words = (f"--{name}={value}" for name, value in (flags | _API_FLAGS).items())
        self._write_unit(API_SERVER, f"ExecStart=/opt/kubernetes/{API_SERVER} {' '.join(words)}")


INSTALLATIONS: Mapping[str, type[Host]] = {"kubeadm": KubeadmHost, "systemd": SystemdHost}


def manifest_of(program: str) -> str:
    return f"{MANIFESTS}/{program}.yaml"


def _pair(name: str) -> tuple[str, str]:
    return f"{PKI}/{name}.crt", f"{PKI}/{name}.key"


def _with_setting(words: Sequence[str], prefix: str, value: str | None) -> list[str]:
    kept = [word for word in words if not word.startswith(prefix)]
    return kept if value is None else [*kept, f"{prefix}{value}"]
