"""Runs `backstay serve` as a subclass of `EtcdProcess`, so that the same tests can run against both servers.

    with BackstayServer(peers.newest(), tmp_path / "data") as server:
        server.etcdctl("put", "key", "value")
        server.kill()
        server.start()  # reuses the ports and data

The `peer` argument selects the etcd release that provides etcdctl and that `as_etcd` runs on the same directory.
"""

import sys
from pathlib import Path

from tests.support.etcd.etcd_process import EtcdProcess

ROOT = Path(__file__).resolve().parents[3]
READY = "ready to serve client requests"


class BackstayServer(EtcdProcess):
    """The embedded server, started with etcd's flags. It is considered ready once it logs etcd's readiness message."""

    command: tuple[str, ...] = (sys.executable, "-m", "backstay", "serve")

    def as_etcd(self) -> EtcdProcess:
        """Return an unstarted real etcd that uses the same data directory and ports. This server must be stopped first."""
        assert not self.running, f"{self} runs, and one process owns a directory"
        return EtcdProcess(
            self.peer,
            self.data_dir,
            name=self.name,
            client_port=self._client_port,
            peer_port=self._peer_port,
            log_path=self.log_path.with_name(f"{self.log_path.stem}-etcd.log"),
            tls=self.tls,
        )

    def _program(self) -> list[str]:
        return list(self.command)

    def _answers(self) -> bool:
        return READY in self.log_tail(200) and self.running

    def __str__(self) -> str:
        return f"backstay `{self.name}`"
