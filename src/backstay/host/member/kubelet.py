"""Checks whether the kubelet and its container runtime can start static pods, and restarts the kubelet so that it picks
up changes.
"""

import base64
import contextlib
import logging
import re
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from cryptography import x509

from backstay.errors.suggest import advice
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Host, UnitControl, UnitState
from backstay.host.control_plane import KUBELET
from backstay.host.discovery import HostFiles
from backstay.host.images import ImageState
from backstay.host.member.interface import Obstacle
from backstay.runtime.clock import Clock
from backstay.runtime.wait import wait_until
from backstay.text.values import size_text

_log = logging.getLogger(__name__)

KUBECONFIG = "/etc/kubernetes/kubelet.conf"
ACTIVATING_SECONDS = 3.0
"""How long to wait for the kubelet's unit to leave the `activating` state. If the unit stays in that state for longer,
the kubelet has failed and systemd is waiting to restart it.
"""
STARTUP_SECONDS = 10.0
"""How long a new kubelet must stay active to count as running. A kubelet with an invalid configuration is also active briefly."""
LEAST_ROOM_BYTES = 16 << 20
"""The minimum free disk space that a container runtime needs to create a container."""

_BOOTSTRAP_KUBECONFIG = "/etc/kubernetes/bootstrap-kubelet.conf"
_CERTIFICATE_FILE = re.compile(r"^\s*client-certificate:\s*(/\S+)\s*$", re.MULTILINE)
_CERTIFICATE_DATA = re.compile(r"^\s*client-certificate-data:\s*(\S+)\s*$", re.MULTILINE)


class ClientCertificate(NamedTuple):
    """The client certificate with which the kubelet authenticates to the API server. `path` is the path on the host."""

    path: str
    certificate: x509.Certificate


class Kubelet:
    """A host's kubelet. Pods that are stopped together share one instance, so that the kubelet is restarted only once."""

    def __init__(self, host: Host, clock: Clock) -> None:
        self._host = host
        self._clock = clock
        self._has_restarted = False

    def obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        """Return the problems that would prevent the kubelet from starting a pod."""
        if obstacles := certificate_obstacles(self._host, self._clock.now()):
            return obstacles
        if self._host.units is None:
            return ()
        state = self._settled_state(self._host.units)
        if isinstance(state, Unknown):
            return state
        if state in (UnitState.INACTIVE, UnitState.FAILED):
            why = "the kubelet is not running, so static pods cannot start"
            return (Obstacle(why=why, remedy="start the kubelet: `systemctl start kubelet`"),)
        if state is UnitState.CHANGING:
            why = "the kubelet keeps failing, so static pods cannot start"
            return (Obstacle(why=why, remedy="find the cause with `journalctl -u kubelet` and fix it"),)
        return ()

    def restart(self) -> None:
        """Start or restart the kubelet so that it picks up a new configuration or certificate. Raises `HostRefused` on failure."""
        if self._host.units is not None:
            self._host.units.reload()
            self._host.units.restart(KUBELET)

    def note_change(self) -> None:
        """Record that a manifest was removed or changed."""
        self._has_restarted = False

    def forget_old_pods(self) -> bool:
        """Restart the kubelet so that it acts on changed manifests. Return False if it cannot be restarted. The kubelet
        is restarted at most once per manifest change, and containers keep running.

        The restart is needed after a host reboots while its control plane is down. A kubelet that has never reached an
        API server has not synced all of its pod sources, so it does not delete old pods or start their replacements. A
        restart also resets the kubelet's back-off for failing containers.
        """
        if self._has_restarted:
            return True
        units = self._host.units
        if units is None or units.state(KUBELET) is not UnitState.ACTIVE:
            return False
        if certificate_obstacles(self._host, self._clock.now()):
            _log.info("not restarting the kubelet because its certificate has expired")
            return False
        units.restart(KUBELET)
        self._has_restarted = True
        return True

    def _settled_state(self, units: UnitControl) -> Maybe[UnitState]:
        wait_until(lambda: units.state(KUBELET) is not UnitState.CHANGING, self._clock, timeout=ACTIVATING_SECONDS)
        ages = [process.started_seconds_ago for process in self._host.processes() if process.runs("kubelet")]
        age = min((age for age in ages if age is not None), default=STARTUP_SECONDS)
        wait_until(
            lambda: units.state(KUBELET) is not UnitState.ACTIVE,
            self._clock,
            timeout=STARTUP_SECONDS - age,
            interval=0.5,
        )
        return units.state(KUBELET)


def certificate_path(files: HostFiles) -> str | None:
    """Return the client certificate path in the kubelet's kubeconfig, or None if there is none. Raises `OSError` or
    `ValueError` if the kubeconfig is unreadable.
    """
    named = _CERTIFICATE_FILE.search(files.read(KUBECONFIG))
    return named[1] if named else None


def expired_certificate(files: HostFiles, now: datetime) -> ClientCertificate | None:
    """Return the kubelet's client certificate if it has expired and the kubelet cannot renew it. In that case the
    kubelet exits at startup.
    """
    if files.is_present(_BOOTSTRAP_KUBECONFIG):
        return None
    with contextlib.suppress(OSError, ValueError):
        if path := certificate_path(files):
            content = files.read_bytes(path)
        elif embedded := _CERTIFICATE_DATA.search(files.read(KUBECONFIG)):
            path = KUBECONFIG
            content = base64.b64decode(embedded[1])
        else:
            return None
        certificate = x509.load_pem_x509_certificate(content)
        if certificate.not_valid_after_utc <= now:
            return ClientCertificate(path=path, certificate=certificate)
    return None


def certificate_obstacles(host: Host, now: datetime) -> tuple[Obstacle, ...]:
    """Return an obstacle if the kubelet's certificate has expired and the kubelet cannot renew it. A kubelet that is
    still running with an expired certificate exits within minutes.
    """
    expired = expired_certificate(HostFiles(host.root), now)
    if expired is None:
        return ()
    day = f"{expired.certificate.not_valid_after_utc:%Y-%m-%d}"
    why = f"the kubelet's certificate {expired.path} expired on {day}, so the kubelet cannot start"
    return (
        Obstacle(
            why=why, remedy=advice("renew the kubelet's certificate; run `sudo backstay doctor` for instructions")
        ),
    )


def runtime_obstacles(state: ImageState) -> Iterator[Obstacle]:
    """Yield an obstacle if the container runtime is down or its disk is full or read-only, and one for each missing
    image.

    A missing image is an obstacle because there is no way to know whether the kubelet could pull it.
    """
    if state.answers is False:
        yield Obstacle(
            why=f"the container runtime at {state.endpoint} is not working: {state.why}",
            remedy="start the container runtime; if startup fails, check the runtime's journal for the reason",
        )
    if state.disk is not None and (state.disk.is_read_only or state.disk.available < LEAST_ROOM_BYTES):
        condition = "is read-only" if state.disk.is_read_only else f"has only {size_text(state.disk.available)} free"
        yield Obstacle(
            why=f"{state.disk.mount_point} {condition}, so the container runtime cannot create containers",
            remedy=f"free up space on {state.disk.mount_point} or repair it, but do not delete the control-plane images",
        )
    for image in state.missing:
        yield Obstacle(
            why=f"this host is missing {image}, which is required by {' and '.join(image.needed_by)}",
            remedy=f"pull it with `{state.pull_command(image)}` or import it from another host",
        )
