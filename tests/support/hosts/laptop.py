"""A simulated administrator's laptop. It does not run etcd, and reaches the simulated hosts in one directory through a
mock `ssh`.
"""

import io
import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.support.commands.terminal import COLUMNS, pseudo_terminal
from tests.support.hosts import ssh_stand_in

WAIT_SECONDS = 600
_WATCHED_BACKSTAY = Path(__file__).with_name("laptop_disk.py")
_BEHIND_A_FIREWALL = """
from backstay.__main__ import main
from tests.support.faults.firewall import firewall

with firewall({urls!r}):
    main()
"""


class Laptop:
    def __init__(self, place: Path, hosts: str = "cp1,cp2,cp3") -> None:
        self.place, self.hosts = place, hosts
        self.home = place / "laptop"
        (self.home / "bin").mkdir(parents=True)
        self.install("ssh", f'exec {shlex.join([sys.executable, "-I", "-S", ssh_stand_in.__file__])} "$@"')
        self.install_backstay()
        self.install("sudo", 'shift 3; exec "$@"')
        self.environment = {
            "PATH": f"{self.home}/bin:/usr/bin:/bin",
            "HOSTS": str(place),
            "HOME": str(self.home),
            "BACKSTAY_HOST_ROOT": str(self.home),
        }

    def install(self, name: str, script: str) -> None:
        """Install a shell script as the command `name` on the laptop and all hosts."""
        (self.home / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.home / "bin" / name).chmod(0o755)

    def install_backstay(self, source: Path | None = None) -> None:
        """Install backstay on the laptop and all hosts, from this checkout or from the directory `source`."""
        settings = [f"PYTHONPYCACHEPREFIX={sys.pycache_prefix or ''}", f"PYTHONPATH={source or ''}"]
        python = shlex.join(["env", *settings, sys.executable])
        on_laptop = f'case "$*" in *--hosts=*) exec {python} -P {shlex.quote(str(_WATCHED_BACKSTAY))} "$@";; esac\n'
        self.install("backstay", f'{"" if source else on_laptop}exec {python} -m backstay "$@"')

    def block(self, host: str, *urls: str) -> None:
        """Block connections from backstay on `host` to `urls` until `install_backstay` is called again."""
        settings = [f"PYTHONPYCACHEPREFIX={sys.pycache_prefix or ''}", f"PYTHONPATH={Path(__file__).parents[3]}"]
        blocked = shlex.join(["env", *settings, sys.executable, "-c", _BEHIND_A_FIREWALL.format(urls=urls)])
        usual = (self.home / "bin/backstay").read_text()
        self.install("backstay", f'case "$BACKSTAY_HOST_ROOT" in */{host}) exec {blocked} "$@";; esac\n{usual}')

    def start(self, *words: str | Path, **variables: str) -> subprocess.Popen[str]:
        """Start `backstay WORDS --hosts ...` without waiting for it."""
        command = [self.home / "bin/backstay", *words, f"--hosts={self.hosts}"]
        pipe = subprocess.PIPE
        return subprocess.Popen(
            command, env=self.environment | variables, cwd=self.home, stdin=pipe, stdout=pipe, stderr=pipe, text=True
        )

    def run(self, *words: str | Path, typed: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
        with self.start(*words, **variables) as process:
            try:
                out, err = process.communicate(typed, WAIT_SECONDS)
            finally:
                process.kill()
        sys.stdout.write(f"$ backstay {' '.join(map(str, words))}\n{err}{out}[status {process.returncode}]\n")
        trespassed = self.place / "laptop.trespassed"
        assert not trespassed.exists(), (
            f"the laptop has looked for a host's file on its own disk: {trespassed.read_text()}"
        )
        return subprocess.CompletedProcess(words, process.returncode, out, err)

    def on_a_terminal(self, *words: str | Path, status: int = 0) -> str:
        """Run a command on a pseudo-terminal and return its output, including progress bars."""
        command = [self.home / "bin/backstay", *words, f"--hosts={self.hosts}"]
        variables = self.environment | {"TERM": "xterm", "COLUMNS": str(COLUMNS), "NO_COLOR": "1"}
        screen = io.StringIO()
        with pseudo_terminal(screen) as terminal:
            streams = {"stdin": subprocess.DEVNULL, "stdout": terminal, "stderr": terminal}
            found = subprocess.call(command, env=variables, cwd=self.home, timeout=WAIT_SECONDS, **streams)
        assert found == status and "Traceback" not in screen.getvalue(), screen.getvalue()
        return screen.getvalue()

    def json(self, *words: str | Path, status: int = 0) -> Any:
        done = self.run(*words, "--quiet", "-o", "json")
        assert done.returncode == status, done.stderr or done.stdout
        return json.loads(done.stdout)

    def error(self, *words: str | Path) -> Any:
        done = self.run(*words, "--quiet", "-o", "json")
        assert done.returncode != 0, done.stdout
        return json.loads(done.stderr.splitlines()[-1])

    def sent_to(self, host: str) -> str:
        return (self.place / f"{host}.sent").read_text()
