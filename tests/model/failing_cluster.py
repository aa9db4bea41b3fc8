"""Three real members with passwords and short logins, each of which can be killed, frozen, or cut off from its peers."""

import contextlib
import json
import os
import signal
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

from backstay.runtime.closeable import Closing
from tests.support.etcd.etcd_process import CHEAP_PASSWORDS, EtcdProcess, free_ports
from tests.support.harness.peers import Peer
from tests.support.harness.suspension import suspend

FAULTS = ("kill", "freeze", "cut off")
ROOT = "--user=root:secret"
USER, PASSWORD = "app", "wonderland"
"""An ordinary user, who may read and write all keys."""


class FailingCluster(Closing):
    """The members reach each other through relays. Clients reach them directly."""

    def __init__(self, peer: Peer, place: Path) -> None:
        self._listeners = [socket.create_server(("127.0.0.1", port)) for port in free_ports(3)]
        self._urls = [f"http://127.0.0.1:{listener.getsockname()[1]}" for listener in self._listeners]
        self._cut_off: set[str] = set()
        (place / "secret").write_bytes(os.urandom(32))
        flags = [CHEAP_PASSWORDS, f"--auth-token=jwt,sign-method=HS256,priv-key={place / 'secret'},ttl=3s"]
        self.members = [
            EtcdProcess(
                peer, place / f"m{number}", name=f"m{number}",
                initial_cluster=",".join(f"m{other}={url}" for other, url in enumerate(self._urls)),
                extra_args=[*flags, f"--initial-advertise-peer-urls={self._urls[number]}"],
            )
            for number in range(3)
        ]  # fmt: skip
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def _start(self) -> None:
        for member, listener, url in zip(self.members, self._listeners, self._urls, strict=True):
            threading.Thread(target=self._accept, args=(listener, url, member.launch()), daemon=True).start()
        for member in self.members:
            member.wait_ready()
        for words in (
            "user add root:secret", "role add root", "user grant-role root root", f"user add {USER}:{PASSWORD}",
            "role add writer", "role grant-permission writer --from-key readwrite !", f"user grant-role {USER} writer",
            "auth enable",
        ):  # fmt: skip
            self.members[0].etcdctl(*words.split(), "--command-timeout=30s")

    @property
    def endpoints(self) -> list[str]:
        return [member.endpoint for member in self.members]

    def status(self, number: int = 0) -> dict[str, object]:
        (answer,) = json.loads(self.ctl(number, "endpoint", "status", "-w", "json"))
        return dict(
            answer["Status"]["header"],
            is_leader=answer["Status"].get("leader") == answer["Status"]["header"]["member_id"],
        )

    def ctl(self, number: int, *words: str) -> str:
        return self.members[number].etcdctl(ROOT, "--command-timeout=30s", "--dial-timeout=30s", *words).stdout

    @contextlib.contextmanager
    def failing(self, number: int, fault: str) -> Iterator[None]:
        """One of `FAULTS` for the block. Afterwards the member serves again."""
        member = self.members[number]
        assert member.pid is not None
        if fault == "kill":
            member.kill()
        elif fault == "freeze":
            suspend(member.pid)
        else:
            self._cut_off.add(self._urls[number])
        yield
        self._cut_off.clear()
        if member.pid is None:
            member.launch()
        else:
            os.kill(member.pid, signal.SIGCONT)
        member.wait_ready()

    def close(self) -> None:
        for member in self.members:
            member.kill()
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, url: str, member: EtcdProcess) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._carry, args=(listener.accept()[0], url, member), daemon=True).start()

    def _carry(self, near: socket.socket, url: str, member: EtcdProcess) -> None:
        """A request of raft has the sender's URL in a header."""
        port = int(member.peer_url.rpartition(":")[2])
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", port)) as far:
            ends = url + near.recv(65536, socket.MSG_PEEK).decode("latin-1")
            back = threading.Thread(target=self._relay, args=(far, near, ends), daemon=True)
            back.start()
            self._relay(near, far, ends)
            back.join()

    def _relay(self, source: socket.socket, target: socket.socket, ends: str) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and not any(url in ends for url in list(self._cut_off)):
                target.sendall(data)
        for side in (source, target):
            with contextlib.suppress(OSError):
                side.shutdown(socket.SHUT_RDWR)
