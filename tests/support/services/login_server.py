"""A real sshd on the loopback interface, where each simulated host is an account with a separate home directory and
environment.

It runs in private user and mount namespaces with its own /etc/passwd, so it does not use or modify this machine's
accounts.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import asyncssh

from tests.support.harness.peers import Tool
from tests.support.services.blob_servers import LoopbackServer

_USER_ID = 1000
_ENTER = f'mount --bind "$0" /etc/passwd && exec unshare --map-user={_USER_ID} --map-group={_USER_ID} "$@"'


class LoginServer(LoopbackServer):
    """An sshd for simulated hosts. `accounts` maps each account name to its environment variables, and the account's
    home directory is `base / name`.
    """

    def __init__(self, tool: Tool, base: Path, accounts: Mapping[str, Mapping[str, str]]) -> None:
        super().__init__(tool, base)
        self.key = base / "id_ed25519"
        self.known_hosts = base / "known_hosts"
        self._host_key = asyncssh.generate_private_key("ssh-ed25519")
        self._host_key.write_private_key(base / "host_key")
        key = asyncssh.generate_private_key("ssh-ed25519")
        key.write_private_key(self.key)
        key.write_public_key(base / "authorized_keys")
        for file in (self.key, base / "host_key"):
            file.chmod(0o600)
        for name, variables in accounts.items():
            (base / name / ".ssh").mkdir(parents=True)
            (base / name / ".ssh/environment").write_text("".join(f"{k}={v}\n" for k, v in variables.items()))
        (base / "passwd").write_text(
            "".join(f"{name}:x:{_USER_ID}:{_USER_ID}::{base / name}:/bin/sh\n" for name in accounts)
        )

    def command(self) -> Sequence[str | Path]:
        public = self._host_key.export_public_key().decode().strip()
        self.known_hosts.write_text(f"[{self.HOST}]:{self.port} {public}\n")
        options = {
            "ListenAddress": f"{self.HOST}:{self.port}",
            "HostKey": self.base / "host_key",
            "AuthorizedKeysFile": self.base / "authorized_keys",
            "PidFile": "none",
            "UsePAM": "no",
            "StrictModes": "no",
            "PasswordAuthentication": "no",
            "PermitUserEnvironment": "yes",
            "MaxStartups": "100",
            "Subsystem": "sftp internal-sftp",
        }
        settings = [part for name, value in options.items() for part in ("-o", f"{name}={value}")]
        sshd = (self.tool.program, "-D", "-e", "-f", os.devnull, *settings)
        return ("unshare", "--map-root-user", "--mount", "sh", "-c", _ENTER, self.base / "passwd", *sshd)
