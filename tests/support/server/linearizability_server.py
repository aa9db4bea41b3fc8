"""Creates the server for the linearizability tests."""

import sys
from pathlib import Path

from tests.support.harness.peers import Peer
from tests.support.server.etcd_server import BackstayServer

WAYS = 3


def server_for(seed: int, peer: Peer, data: Path) -> BackstayServer:
    """Return a server in one of three modes, depending on `seed`: default, frequent checkpoints, or a disk that loses
    unsynced data when the server is killed.
    """
    server = BackstayServer(peer, data, extra_args=("--snapshot-count=60",) if seed % WAYS == 1 else ())
    if seed % WAYS == 2:
        server.command = (sys.executable, "-m", "tests.linearizability.serve_on_lazy_disk", "serve")
    return server
