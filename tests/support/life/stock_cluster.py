"""Real etcd members on simulated machines, set up as one of the `INSTALLERS` would. The test acts as their process supervisor."""

import contextlib
import itertools
import shlex
import sys
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import trustme

from tests.support.harness import peers
from tests.support.hosts.installers import JOURNAL, Installer
from tests.support.kubernetes.encrypted_values import PLAIN, encrypt
from tests.support.life.machine import CAPTURED, PATH, Machine, Screen, eventually, read_screen
from tests.support.life.site import ADDRESS, plug_in, private_network, unplug
from tests.support.services.alert_servers import web_hook

_RELEASE = "3.6.16"
_LOGIN = "root:of-a-test"
_SECRET = "/registry/secrets/shop/password"
_LASTING = (
    *("etc/kubernetes", "etc/backstay", "etc/etcd.env", "etc/ssl/etcd", "etc/systemd/system", "etc/machine-id"),
    *("var/lib", "var/log", "opt/system", "opt/var", "opt/bitnami"),
)
_PROGRAMS = {
    "systemctl": "printf 'LoadState=loaded\\nActiveState=active\\n'",
    "journalctl": f"cat {JOURNAL} 2>/dev/null",
}


class StockCluster:
    """An etcd cluster on the machines cp1, cp2 and so on. `alerts` collects the alerts posted to `alert_address`."""

    def __init__(self, installer: Installer, size: int, directory: Path, opened: contextlib.ExitStack) -> None:
        self._installer = installer
        self._directory = directory
        self._boots = itertools.count()
        self._starts = Counter[str]()
        self._flags: dict[str, dict[str, str]] = {}
        self._authority = trustme.CA()
        self.alerts: list[Any] = []
        self.machines: dict[str, Machine] = {}
        (directory / "site").mkdir()
        self.set_clock_ahead(minutes=0)
        opened.enter_context(private_network())
        self.alert_address = opened.enter_context(web_hook(self.alerts, host=ADDRESS))
        opened.callback(lambda: [machine.destroy() for machine in self.machines.values()])
        for number in range(1, size + 1):
            self._boot(f"cp{number}")

    def install(self) -> None:
        installer = self._installer
        scheme = "https" if installer.pki else "http"
        urls = {name: f"{scheme}://{machine.address}:2380" for name, machine in self.machines.items()}
        for name, machine in self.machines.items():
            joins = name != "cp1" and not installer.starts_together
            members = ",".join(f"{one}={url}" for one, url in urls.items() if one <= name or installer.starts_together)
            flags = self._flags[name] = installer.flags_of(name, machine.address, members, joins=joins)
            machine.path(flags["data-dir"]).mkdir(installer.data_mode, parents=True)
            for path, text in installer.files_of(flags).items():
                machine.write(path, text, 0o600)
            self._issue(name, self._authority, [self._authority])
            if joins:
                self._etcdctl("cp1", f"member add {name} --peer-urls {urls[name]}")
            self._start(name)
        self._await_all()
        value = encrypt(f"{installer.encryption}:a", _SECRET.encode()) if installer.encryption else PLAIN
        self.machines["cp1"].write("/tmp/value", value)
        self._etcdctl("cp1", f"put {_SECRET} < /tmp/value")
        if installer.has_password:
            for command in (f"user add {_LOGIN}", "user grant-role root root", "auth enable"):
                self._etcdctl("cp1", command)

    def connection_of(self, name: str) -> str:
        """Return the command-line options for connecting to the member `name` from its own machine."""
        if not self._installer.pki:
            return f"--endpoints http://127.0.0.1:2379 --user {_LOGIN}"
        certificate, key = self._installer.client_of(name)
        authority = self._flags[name]["trusted-ca-file"]
        return f"--endpoints https://127.0.0.1:2379 --cacert {authority} --cert {certificate} --key {key}"

    def backstay(self, name: str, line: str) -> Screen:
        variables = {"PYTHONPYCACHEPREFIX": "/opt/pycache", "PATH": f"{PATH}:/opt/etcd"}
        if self._installer.has_password and "--user" not in line:
            variables["BACKSTAY_PASSWORD"] = _LOGIN.partition(":")[2]
        screen = read_screen(self.machines[name].start(["backstay", *line.split()], variables, **CAPTURED))
        sys.stdout.write(f"{name}# backstay {line}\n{screen.text}")
        return screen

    def set_clock_ahead(self, *, minutes: int) -> None:
        """Set backstay's clock `minutes` ahead of real time. Other processes are not affected."""
        (self._directory / "site/offset").write_text(str(60 * minutes))

    def reboot(self) -> None:
        """Reboot the machines one at a time. etcd's shutdown messages are dropped from its log, as happens when the
        container runtime stops first.
        """
        for name, machine in list(self.machines.items()):
            machine.do("cp -a /var/log /tmp/log")
            self.stop(name, "TERM")
            machine.do(
                f"cp -a /tmp/log /var; tar -C / -cf /opt/site/disk.tar --ignore-failed-read {' '.join(_LASTING)}"
            )
            unplug(machine)
            machine.destroy()
            self._boot(name).do("tar -C / -xf /opt/site/disk.tar")
            self._start(name)
            self._await_all()

    def restart(self) -> None:
        for name in self.machines:
            self._restart(name)

    def renew_certificates(self) -> None:
        self._roll_out(self._authority, [self._authority])

    def replace_authority(self) -> None:
        """Rotate the CA without downtime: trust both CAs, issue new certificates, then remove the old CA."""
        old = self._authority
        new = self._authority = trustme.CA()
        self._roll_out(old, [old, new])
        self._roll_out(new, [new, old])
        self._roll_out(new, [new])

    def stop(self, name: str, signal: str) -> None:
        self.machines[name].do(f"pid=$(cat /run/etcd.pid); kill -{signal} $pid; tail -s 0.1 --pid $pid -f /dev/null")

    def _roll_out(self, signer: trustme.CA, trusted: Sequence[trustme.CA]) -> None:
        for name in self.machines if self._installer.pki else ():
            self._issue(name, signer, trusted)
            self._restart(name)

    def _restart(self, name: str) -> None:
        self.stop(name, "TERM")
        self._start(name)
        self._await_all()

    def _boot(self, name: str) -> Machine:
        mounts = {"/opt/etcd": peers.peer(_RELEASE).etcd.parent, "/opt/site": self._directory / "site"}
        mounts["/opt/pycache"] = self._directory.parent / "pycache-of-machines"
        mounts["/opt/pycache"].mkdir(exist_ok=True)
        place = self._directory / f"machine-{next(self._boots)}"
        machine = self.machines[name] = Machine(name, f"10.9.0.{name[-1]}", place, mounts, has_kubelet=False)
        plug_in(machine)
        machine.install_backstay("/opt/checkout")
        machine.do("rm -r /var/log/pods /etc/kubernetes; mkdir /opt/bin")
        for program, line in _PROGRAMS.items():
            machine.write(f"/usr/local/sbin/{program}", f"#!/bin/sh\n{line}\n", 0o755)
        for program in self._installer.beside:
            machine.do(f"ln -s /bin/sleep /opt/{program}; /opt/{program} infinity >/dev/null 2>&1 &")
        return machine

    def _start(self, name: str) -> None:
        """Start etcd on a machine. If each start has a separate log, keep only the last two, as the kubelet does."""
        installer = self._installer
        machine = self.machines[name]
        log = installer.log.format(name=name, start=self._starts[name])
        machine.path(log).parent.mkdir(parents=True, exist_ok=True)
        machine.path(log).with_name(f"{self._starts[name] - 2}.log").unlink(missing_ok=True)
        self._starts[name] += 1
        program = f"/opt/bin/{'hidden' if installer.is_hidden else installer.program}"
        arguments, variables = installer.command(self._flags[name])
        command = shlex.join(["env", *map("=".join, variables.items()), program, *arguments])
        machine.write("/run/start", f"ln -sf /opt/etcd/etcd {program}; echo $$ >/run/etcd.pid; exec {command}")
        machine.do(f"(sh /run/start 2>&1 | stdbuf -oL sed 's/$/{installer.log_suffix}/') >>{log} 2>&1 &")

    def _await_all(self) -> None:
        for name in self.machines:
            self._etcdctl(name, "endpoint health")

    def _etcdctl(self, name: str, command: str) -> None:
        words = ["sh", "-c", f"/opt/etcd/etcdctl {self.connection_of(name)} {command}"]
        machine = self.machines[name]
        eventually(lambda: read_screen(machine.start(words, {}, **CAPTURED)).status == 0, f"{name}: {command} fails")

    def _issue(self, name: str, signer: trustme.CA, trusted: Sequence[trustme.CA]) -> None:
        installer = self._installer
        if not installer.pki:
            return
        machine = self.machines[name]
        flags = self._flags[name]
        now = datetime.now(UTC)
        pairs = [installer.client_of(name)]
        for side in ("", "peer-"):
            machine.write(flags[f"{side}trusted-ca-file"], b"".join(one.cert_pem.bytes() for one in trusted))
            pairs.append([flags[f"{side}cert-file"], flags[f"{side}key-file"]])
        for certificate, key in pairs:
            issued = signer.issue_cert(
                *(machine.address, name, "127.0.0.1", "localhost"),
                common_name=name,
                not_before=now - timedelta(minutes=5),
                not_after=now + timedelta(days=installer.certificate_days),
            )
            machine.write(certificate, issued.cert_chain_pems[0].bytes())
            machine.write(key, issued.private_key_pem.bytes(), installer.key_mode)
        machine.path(installer.pki).chmod(installer.pki_mode)
