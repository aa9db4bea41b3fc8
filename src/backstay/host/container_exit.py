"""Reads a container's last exit status from its runtime. This may be the only evidence left by a process that crashes
at startup.
"""

import contextlib
import json
import shutil
import signal
from dataclasses import dataclass
from pathlib import Path

from backstay.host import cri
from backstay.host.containers import Crictl
from backstay.host.discovery import HostFiles, Installation, docker
from backstay.host.discovery.pod_manifest import mapping_of
from backstay.host.images import ANSWER_SECONDS, runtime_socket
from backstay.host.interface import Host

_SIGNALLED = 128
"""Container runtimes report a process killed by a signal as this value plus the signal number."""
_PLAIN_REASONS = ("", "Error", "Completed")


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerExit:
    """The details of a container's exit. `reason` is the runtime's reason code, such as `OOMKilled`, and `message` is
    its description.
    """

    status: int
    reason: str = ""
    message: str = ""
    restarts: int = 0

    def __str__(self) -> str:
        details = [self.message, "" if self.reason in _PLAIN_REASONS else self.reason]
        with contextlib.suppress(ValueError):
            details.append(signal.Signals(self.status - _SIGNALLED).name)
        text = ", ".join(filter(None, reversed(details)))
        return f"exit status {self.status}" + (f" ({text})" if text else "")


def last_exit(host: Host, etcd: Installation, name: str) -> ContainerExit | None:
    """Return the last exit of etcd's container, or None if it has not exited or the runtime does not report it. `name`
    is the container's name in the pod.
    """
    if etcd.container:
        return _of_docker(host, etcd.container)
    if etcd.manifest is None or not (socket := runtime_socket(host)):
        return None
    with (
        contextlib.suppress(cri.RuntimeDown, cri.NoAnswer),
        cri.connected(host.path(socket), ANSWER_SECONDS) as runtime,
    ):
        ended = runtime.last_exit(name)
        return None if ended is None else ContainerExit(**ended._asdict())
    return _of_crictl(host, name)


def _of_docker(host: Host, container: str) -> ContainerExit | None:
    settings = docker.settings_of(HostFiles(host.root), container)
    state = mapping_of(settings.get("State"))
    status = state.get("ExitCode")
    restarts = settings.get("RestartCount")
    if not isinstance(status, int) or (state.get("Running") and not state.get("Restarting")):
        return None
    reason = "OOMKilled" if state.get("OOMKilled") else ""
    return ContainerExit(status=status, reason=reason, restarts=restarts if isinstance(restarts, int) else 0)


def _of_crictl(host: Host, name: str) -> ContainerExit | None:
    program = shutil.which("crictl")
    if program is None or host.root != Path("/"):
        return None
    crictl = Crictl(Path(program))
    ended = next((container for container in crictl.list(name) if not container.is_running), None)
    with contextlib.suppress(ValueError, KeyError, TypeError):
        status = json.loads(crictl.inspect(ended))["status"] if ended is not None else {}
        return ContainerExit(status=int(status["exitCode"]), reason=str(status.get("reason", "")))
    return None
