"""An Ansible controller and simulated hosts. Each host is a directory that is reached through a real sshd and has a
simulated systemd.
"""

import json
import os
import re
import subprocess
import sys
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from backstay.runtime.machine import SANDBOX_VARIABLE
from tests.support.harness import peers
from tests.support.hosts.unit_runner import backstay_with_unit_runner
from tests.support.services.login_server import LoginServer

PLAYBOOK = Path(__file__).parents[3] / "deploy/ansible/site.yml"
WAIT_SECONDS = 900
_NO_METADATA = {"AWS_EC2_METADATA_DISABLED": "true"}


class Play(NamedTuple):
    """The result of `ansible-playbook -vvv`."""

    status: int
    output: str

    def total(self, counter: str) -> int:
        """Return the total of a play recap counter, such as `changed`, across all hosts."""
        recap = self.output.partition("PLAY RECAP")[2]
        assert recap, self.output[-3000:]
        return sum(map(int, re.findall(rf"\b{counter}=(\d+)", recap)))

    @property
    def failures(self) -> str:
        return "\n".join(re.findall(r'^\s*"msg": .*|^.*ERROR.*', self.output, re.MULTILINE))


class AnsibleFleet:
    """An Ansible controller and its simulated hosts. `clusters` maps each cluster to its hosts, and `variables` holds
    the inventory variables common to all hosts.
    """

    def __init__(self, base: Path, clusters: Mapping[str, Sequence[str]]) -> None:
        self.base = base
        self.home = base / "laptop"
        self.clusters = clusters
        self.hosts = [host for hosts in clusters.values() for host in hosts]
        self.outputs: list[str] = []
        _script(self.home / "bin/backstay", backstay_with_unit_runner())
        _script(base / "release/backstay", backstay_with_unit_runner())
        _script(base / "bin/sudo", 'shift 3; exec "$@"')
        with tarfile.open(base / "backstay-1-linux.tar.gz", "w:gz") as archive:
            archive.add(base / "release", "backstay-1-linux")
        for host in self.hosts:
            (base / host / "bin").mkdir(parents=True)
        accounts = {host: self._environment(base / host) for host in self.hosts}
        self.sshd = LoginServer(peers.tool("sshd"), base, accounts)
        self.variables: dict[str, object] = {
            "backstay_package": str(base / "backstay-1-linux.tar.gz"),
            "backstay_become": False,
            "backstay_cache_dir": f"{base}/{{{{ inventory_hostname }}}}/packages",
            "backstay_install_dir": f"{base}/{{{{ inventory_hostname }}}}/opt",
            "backstay_bin_dir": f"{base}/{{{{ inventory_hostname }}}}/bin",
        }

    def backstay(self, *words: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run backstay on the controller and assert that it succeeds."""
        done = subprocess.run(
            [self.home / "bin/backstay", *words],
            env=self._environment(self.home) | variables,
            cwd=self.home,
            capture_output=True,
            text=True,
            timeout=WAIT_SECONDS,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def play(self, *options: str) -> Play:
        """Run the Ansible playbook that ships with backstay."""
        (self.home / "inventory.json").write_text(json.dumps(self._inventory()))
        ansible = peers.tool("ansible")
        settings = {
            "LANG": "C.UTF-8",
            "ANSIBLE_PIPELINING": "true",
            "ANSIBLE_SSH_ARGS": "-F /dev/null",  # Do not use a shared SSH connection, which would outlive the test.
            "AWS_ACCESS_KEY_ID": "personal",
            "AWS_SECRET_ACCESS_KEY": "personal-canary",
        }
        done = subprocess.run(
            [ansible.program, "-m", "ansible.cli.playbook", "-vvv", "-i", "inventory.json", PLAYBOOK, *options],
            env=self._environment(self.home) | settings,
            cwd=self.home,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=WAIT_SECONDS,
        )
        self.outputs.append(done.stdout)
        (self.base / f"play-{len(self.outputs)}.log").write_text(done.stdout)
        return Play(done.returncode, done.stdout)

    def files(self) -> dict[Path, bytes]:
        """Return the contents of the configuration files, systemd units and state files of all hosts."""
        found = (path for host in self.hosts for top in ("etc", "var") for path in (self.base / host / top).rglob("*"))
        return {path: path.read_bytes() for path in found if path.is_file() and not _is_log_or_cache(path)}

    def _inventory(self) -> object:
        connection = {
            "ansible_host": self.sshd.HOST,
            "ansible_port": self.sshd.port,
            "ansible_ssh_private_key_file": str(self.sshd.key),
            "ansible_ssh_common_args": f"-F /dev/null -o UserKnownHostsFile={self.sshd.known_hosts}",
            "ansible_python_interpreter": sys.executable,
        }
        groups = {
            cluster: {
                "hosts": {host: {"ansible_user": host} for host in hosts},
                "vars": {"backstay_config": str(self.home / f"clusters/{cluster}.toml")},
            }
            for cluster, hosts in self.clusters.items()
        }
        return {"etcd": {"children": groups, "vars": connection | self.variables}}

    def _environment(self, root: Path) -> dict[str, str]:
        return {
            "PATH": f"{root}/bin:{self.base}/bin:{os.defpath}",
            "HOME": str(root),
            SANDBOX_VARIABLE: str(root),
            "BACKSTAY_HOST_ROOT": str(root),
            "PYTHONPYCACHEPREFIX": sys.pycache_prefix or "",
            **_NO_METADATA,
        }


def _is_log_or_cache(path: Path) -> bool:
    return "log" in path.parts or "logs" in path.parts or path.name == "checked-manifests"


def _script(file: Path, line: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\n{line}\n")
    file.chmod(0o755)
