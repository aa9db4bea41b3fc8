"""What a bench ran beside and on: the newest etcd that is here, and the machine."""

import os
import platform
import subprocess
from pathlib import Path

import backstay
from tests.support.harness import peers
from tests.support.harness.peers import Peer


def newest_peer() -> Peer | None:
    """The newest release that is here, with its etcdutl."""
    found = [peer for version in peers.VERSIONS if isinstance(peer := peers.find(version), Peer) and peer.etcdutl]
    return max(found, key=lambda peer: [int(part) for part in peer.version.split(".")], default=None)


def setup() -> str:
    """The versions, and the machine."""
    python = f"{platform.python_implementation()} {platform.python_version()}"
    return f"backstay {backstay.__version__} ({python}) and {newest_peer()} on {machine()}, {sha_instructions()}"


def machine() -> str:
    """Processor, cores, memory."""
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return f"{_processor()}, {os.cpu_count()} cores, {memory:.0f} GiB of memory"


def sha_instructions() -> str:
    """Whether the processor computes SHA-256 itself, which is four times as fast."""
    if {"sha_ni", "sha2"}.isdisjoint(Path("/proc/cpuinfo").read_text().split()):
        return "without SHA instructions"
    is_masked = "OPENSSL_ia32cap" in os.environ and "cpu.sha=off" in os.environ.get("GODEBUG", "")
    return "SHA instructions masked for OpenSSL and Go" if is_masked else "with SHA instructions"


def file_system(directory: Path) -> str:
    """Whether `directory` is in memory, where a sync costs nothing."""
    kind = subprocess.check_output(["stat", "--file-system", "--format=%T", directory], text=True).strip()
    return "files in memory" if kind == "tmpfs" else "files on a disk"


def load() -> str:
    """How busy the machine was: rates mean little on a busy one."""
    return f"load average of the last five minutes {os.getloadavg()[1]:.1f}"


def method(runs: int, directory: Path) -> str:
    """Describe how the figures of a table were measured, with files in `directory`."""
    place = file_system(directory).removeprefix("files ")
    return (
        f"Each figure is the median of {runs} runs. The files were {place}, and the five-minute load average was "
        f"{os.getloadavg()[1]:.1f}."
    )


def _processor() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].strip()
    return platform.machine()
