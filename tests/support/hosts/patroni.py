"""Real Patroni nodes, each with a real PostgreSQL server on the loopback interface.

Each node runs in a user namespace because PostgreSQL refuses to run as root, and in a PID namespace so that all of its
processes exit with it.
"""

import json
import os
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self

from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until
from tests.support.commands.other_user import NOBODY
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness import peers
from tests.support.hosts.kubelet import MORTAL

LEADER_KEY = b"/service/shop/leader"

_WAIT_SECONDS = 300
_ISOLATED = (
    "unshare",
    f"--map-user={NOBODY}",
    f"--map-group={NOBODY}",
    "--ipc",
    "--pid",
    "--mount-proc",
    "--kill-child",
)


class PatroniNode:
    """A node of the Patroni cluster `shop`. `etcd` is the `etcd3` section of its configuration."""

    def __init__(self, place: Path, name: str, etcd: Mapping[str, str]) -> None:
        self.name, self._place = name, place / name
        self._patroni, self._postgresql = peers.tool("patroni"), peers.tool("postgresql")
        self._api, self._sql = (f"127.0.0.1:{port}" for port in free_ports(2))
        self._process: subprocess.Popen[bytes] | None = None
        users = {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}
        settings = {
            "scope": "shop",
            "name": name,
            "etcd3": etcd,
            "restapi": {"listen": self._api, "connect_address": self._api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": 60, "loop_wait": 1, "retry_timeout": 5},
                "initdb": ["no-sync", {"locale": "C"}],
            },
            "postgresql": {
                "listen": self._sql,
                "connect_address": self._sql,
                "data_dir": str(self._place / "data"),
                "bin_dir": str(self._postgresql.directory / "usr/lib/postgresql/15/bin"),
                "pgpass": str(self._place / "pgpass"),
                "authentication": users,
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap", "jit": "off"},
                "basebackup": {"checkpoint": "fast"},
            },
        }
        self._place.mkdir()
        (self._place / "patroni.yml").write_text(json.dumps(settings))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *problem: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def start(self) -> None:
        variables = {name: self._postgresql.environment[name] for name in ("PATH", "LD_LIBRARY_PATH")}
        with (self._place / "patroni.log").open("ab") as log:
            self._process = subprocess.Popen(
                [*MORTAL, *_ISOLATED, self._patroni.program, "-m", "patroni", "patroni.yml"],
                cwd=self._place,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def stop(self) -> None:
        """Stop Patroni gracefully, so that it shuts down its database and releases the leader lock."""
        assert self._process is not None
        pid = self._process.pid
        os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGTERM)
        self._process.wait(_WAIT_SECONDS)

    def leads(self) -> bool:
        """Check whether this node holds the leader lock and its database accepts writes."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            opener.open(f"http://{self._api}/primary", timeout=10).close()
        except urllib.error.HTTPError as refusal:
            refusal.close()
            return False
        except OSError:
            return False
        # Patroni reports the node as primary before the promotion has finished.
        return self._query("select pg_is_in_recovery()").stdout == "f\n"

    def commit_rows(self, count: int) -> None:
        statements = f"create table if not exists orders (n int); insert into orders select generate_series(1, {count})"
        self._query(statements).check_returncode()

    def rows(self) -> int | None:
        """Return the number of rows in the test table, or None if the query fails."""
        done = self._query("select count(*) from orders")
        return None if done.returncode else int(done.stdout)

    def log(self) -> str:
        return (self._place / "patroni.log").read_text(errors="replace")

    def wait_for(self, condition: Callable[[], bool]) -> None:
        assert wait_until(condition, SystemClock(), timeout=_WAIT_SECONDS, interval=0.5), self.log()[-4000:]

    def _query(self, statements: str) -> subprocess.CompletedProcess[str]:
        command = [
            self._postgresql.directory / "psql",
            "-XAtc",
            statements,
            f"postgresql://postgres@{self._sql}/postgres",
        ]
        return subprocess.run(command, env=self._postgresql.environment, capture_output=True, text=True, check=False)
