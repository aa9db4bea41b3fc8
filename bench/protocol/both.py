"""Starts `backstay serve` and a real etcd with the same flags, on free ports of the loopback."""

import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

import trustme

from bench import measure
from tests.support.etcd.etcd_process import free_ports
from tests.support.harness.peers import Peer

START_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class Running:
    """A server that answers."""

    name: str
    port: int
    pid: int

    def processor_seconds(self) -> float:
        """What it has used so far."""
        return measure.processor_seconds(self.pid)


@contextmanager
def both(peer: Peer, directory: Path, *more_flags: str, with_tls: bool = False) -> Iterator[tuple[Running, Running]]:
    """backstay, then etcd."""
    flags = [*more_flags, *(_tls_flags(directory) if with_tls else [])]
    ours, theirs = [sys.executable, "-m", "backstay", "serve"], [str(peer.etcd)]
    with (
        _running("backstay", ours, directory / "ours", flags) as backstay,
        _running(f"etcd {peer.version}", theirs, directory / "theirs", flags) as etcd,
    ):
        yield backstay, etcd


def _tls_flags(directory: Path) -> list[str]:
    issued = trustme.CA(key_type=trustme.KeyType.ECDSA).issue_cert("127.0.0.1", key_type=trustme.KeyType.ECDSA)
    certificate, key = directory / "server.crt", directory / "server.key"
    certificate.write_bytes(b"".join(each.bytes() for each in issued.cert_chain_pems))
    issued.private_key_pem.write_to_path(key)
    return [f"--cert-file={certificate}", f"--key-file={key}"]


@contextmanager
def _running(name: str, command: list[str], data: Path, flags: list[str]) -> Iterator[Running]:
    client, peer = free_ports(2)
    is_secure = any(flag.startswith("--cert-file") for flag in flags)
    scheme = "https" if is_secure else "http"
    urls = f"{scheme}://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
    arguments = [
        f"--data-dir={data}",
        f"--listen-client-urls={urls[0]}",
        f"--advertise-client-urls={urls[0]}",
        f"--listen-peer-urls={urls[1]}",
        f"--initial-advertise-peer-urls={urls[1]}",
        f"--initial-cluster=default={urls[1]}",
        "--log-level=error",
        *flags,
    ]
    with data.with_suffix(".log").open("wb") as log:
        process = subprocess.Popen([*command, *arguments], stdout=log, stderr=log)
    try:
        _wait_until_healthy(process, client, is_secure=is_secure)
        yield Running(name, client, process.pid)
    finally:
        process.terminate()
        process.wait()


def _wait_until_healthy(process: subprocess.Popen[bytes], port: int, *, is_secure: bool) -> None:
    until = time.monotonic() + START_SECONDS
    while process.poll() is None and time.monotonic() < until:
        if is_healthy(port, is_secure=is_secure):
            return
        time.sleep(0.05)
    raise RuntimeError(f"{process.args!r} does not answer")


def is_healthy(port: int, *, is_secure: bool = False, seconds: float = 5) -> bool:
    """Whether /health answers 200."""
    connection = (
        HTTPSConnection("127.0.0.1", port, timeout=seconds, context=ssl._create_unverified_context())
        if is_secure
        else HTTPConnection("127.0.0.1", port, timeout=seconds)
    )
    try:
        connection.request("GET", "/health")
        return connection.getresponse().status == 200
    except OSError, HTTPException:
        return False
    finally:
        connection.close()
