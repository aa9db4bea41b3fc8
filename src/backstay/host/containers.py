"""Lists and stops containers using `crictl`. Some hosts do not have `crictl`, because kubeadm no longer installs it."""

import json
import os
import subprocess
from pathlib import Path

from backstay import errors
from backstay.host.commands import run_command
from backstay.host.interface import Container

COMMAND_SECONDS = 30.0
_POD_UID = "io.kubernetes.pod.uid"
"""The label that holds a pod's UID. The UID of a static pod has no dashes, which identifies static pods more reliably
than container names do.
"""
_SETTINGS = ("CONTAINER_RUNTIME_ENDPOINT", "IMAGE_SERVICE_ENDPOINT", "CRI_CONFIG_FILE")


class Crictl:
    """A `crictl` wrapper that looks up the containers of static pods by their Kubernetes container name."""

    def __init__(self, crictl: Path) -> None:
        self._crictl = str(crictl)

    def list(self, name: str) -> tuple[Container, ...]:
        done = self._run("ps", "--all", "--name", f"^{name}$", "--output", "json")
        if done.returncode != 0:
            return ()
        try:
            found = json.loads(done.stdout).get("containers") or []
            return tuple(
                Container(
                    container["id"],
                    container["metadata"]["name"],
                    (container.get("labels") or {}).get("io.kubernetes.pod.name", ""),
                    container["state"],
                )
                for container in found
                if "-" not in (container.get("labels") or {}).get(_POD_UID, "")
            )
        except ValueError, KeyError, TypeError, AttributeError:
            return ()

    def inspect(self, container: Container) -> str:
        """Return the container's status as JSON, or an empty string if the runtime does not report it."""
        return self._run("inspect", container.id).stdout

    def stop(self, container: Container, timeout_seconds: int) -> None:
        done = self._run(
            "stop", "--timeout", str(timeout_seconds), container.id, seconds=COMMAND_SECONDS + timeout_seconds
        )
        if done.returncode != 0:
            raise errors.HostRefused(
                f"cannot stop container {container.name}",
                where=container.id,
                why=done.stderr.strip(),
                next_step="" if os.geteuid() else "fix the problem that the container runtime reports",
            )

    def _run(self, *arguments: str, seconds: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[str]:
        return run_command([self._crictl, *arguments], variables=_SETTINGS, timeout=seconds)
