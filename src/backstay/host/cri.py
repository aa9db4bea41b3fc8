"""A read-only client for the Container Runtime Interface (CRI), which the kubelet uses to control containerd, CRI-O and
cri-dockerd.

It connects to the same socket as the kubelet, so it sees the same state and does not need `crictl`. Field numbers are
from `runtime.v1` in k8s.io/cri-api.
"""

import contextlib
import json
import os
import socket
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from backstay.errors import BackstayError
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.grpc_errors import CallFailed
from backstay.etcd.transport.connection import Connection
from backstay.etcd.transport.dialer import dial
from backstay.formats.protowire import bytes_field, int_field, read_fields
from backstay.host.discovery.pod_manifest import mapping_of
from backstay.runtime.clock import SystemClock

_EXITED = 2
_POD_UID = "io.kubernetes.pod.uid"


class RuntimeDown(Exception):
    """Raised if nothing is listening on the container runtime's socket, or if the runtime reports that it is not ready."""


class NoAnswer(Exception):
    """Raised if the container runtime does not return a usable response in time, or the current user cannot connect to
    it. The runtime itself may still be working.
    """


class Exit(NamedTuple):
    """A container's exit status and restart count."""

    status: int
    reason: str
    message: str
    restarts: int


class RuntimeClient:
    """A CRI connection whose calls share a single deadline. Any method can raise `NoAnswer`."""

    def __init__(self, connection: Connection, deadline: float) -> None:
        self._connection = connection
        self._deadline = deadline

    def name(self) -> str:
        """Return the runtime's name: `containerd`, `cri-o` or `docker`."""
        return _text(self._call("RuntimeService/Version"), 2)

    def require_ready(self) -> None:
        """Raise `RuntimeDown` if the `RuntimeReady` condition is false. `NetworkReady` is ignored because static pods
        use the host network.
        """
        for condition in _messages(self._call("RuntimeService/Status"), 1, 1):
            if _text(condition, 1) == "RuntimeReady" and not any(_values(condition, 2)):
                raise RuntimeDown(_text(condition, 4) or _text(condition, 3) or "it reports that it is not ready")

    def pause_image(self) -> str:
        """Return the pod sandbox (pause) image, or an empty string if the runtime does not report it, as with containerd 2.0."""
        answer = self._call("RuntimeService/Status", int_field(1, 1))
        information = {_text(entry, 1): _text(entry, 2) for entry in _messages(answer, 2)}
        try:
            return str(mapping_of(json.loads(information.get("config", "{}"))).get("sandboxImage") or "")
        except ValueError:
            return ""

    def has_image(self, name: str) -> bool:
        """Check whether the image is available locally, so that a container can start without pulling it."""
        return any(_messages(self._call("ImageService/ImageStatus", bytes_field(1, bytes_field(1, name.encode()))), 1))

    def image_names(self) -> list[str]:
        """Return the tags of all local images."""
        return [tag.decode(errors="replace") for tag in _messages(self._call("ImageService/ListImages"), 1, 2)]

    def image_directory(self) -> str:
        """Return a directory on the runtime's image file system, or an empty string if the runtime does not report one."""
        return _text(self._call("ImageService/ImageFsInfo"), 1, 2, 1)

    def last_exit(self, name: str) -> Exit | None:
        """Return the exit status of the latest exited container named `name` in a static pod, or None. Static pods have
        a UID without dashes.
        """
        label = bytes_field(1, b"io.kubernetes.container.name") + bytes_field(2, name.encode())
        containers = []
        for container in _messages(
            self._call("RuntimeService/ListContainers", bytes_field(1, bytes_field(4, label))), 1
        ):
            labels = {_text(entry, 1): _text(entry, 2) for entry in _messages(container, 8)}
            if _text(container, 3, 1) == name and "-" not in labels.get(_POD_UID, ""):
                containers.append(container)
        ended = [container for container in containers if _number(container, 6) == _EXITED]
        if not ended:
            return None
        newest = max(ended, key=lambda container: _number(container, 7))
        restarts = max(_number(metadata, 2) for container in containers for metadata in _messages(container, 3))
        answer = self._call("RuntimeService/ContainerStatus", bytes_field(1, _text(newest, 1).encode()))
        statuses = (Exit(_number(one, 7), _text(one, 10), _text(one, 11), restarts) for one in _messages(answer, 1))
        return next(statuses, None)

    def _call(self, method: str, request: bytes = b"") -> bytes:
        seconds = max(self._deadline - time.monotonic(), 0.001)
        try:
            call = self._connection.open(f"/runtime.v1.{method}", seconds=seconds, token="")
            call.write(request, is_last=True)
            return b"".join(message for messages in iter(call.read, []) for message in messages)
        except CallFailed as problem:
            raise NoAnswer(problem.text) from problem


@contextlib.contextmanager
def connected(path: Path, seconds: float) -> Iterator[RuntimeClient]:
    """Connect to the container runtime at socket `path` and yield a client with a deadline of `seconds`. Raises
    `RuntimeDown` or `NoAnswer` on failure.
    """
    deadline = time.monotonic() + seconds
    try:
        connection = _connect(path, seconds)
    except (FileNotFoundError, ConnectionRefusedError) as problem:
        raise RuntimeDown("nothing is listening on its socket") from problem
    except OSError as problem:
        raise NoAnswer(problem.strerror or str(problem)) from problem
    except BackstayError as problem:
        raise NoAnswer("it accepts connections but does not respond") from problem
    with contextlib.closing(connection):
        yield RuntimeClient(connection, deadline)


def _connect(path: Path, seconds: float) -> Connection:
    descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        short = f"/proc/self/fd/{descriptor}"  # Unix socket paths are limited to 107 bytes.
        # Connect directly first because `dial` does not distinguish a refused connection from other failures.
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(seconds)
            probe.connect(short)
        options = replace(ConnectionOptions.of([f"unix://{short}"]), dial_timeout_seconds=seconds)
        return Connection(dial(options.endpoints[0], options, SystemClock(), waits=False), options)
    finally:
        os.close(descriptor)


def _values(message: bytes, number: int) -> list[int | bytes]:
    try:
        return [value for found, _, value in read_fields(message) if found == number]
    except BackstayError as problem:
        raise NoAnswer(f"cannot decode its response: {problem.what}") from problem


def _messages(message: bytes, *numbers: int) -> list[bytes]:
    """Return all values of a nested protobuf field. `numbers` is the path of field numbers from the outermost message."""
    found = [message]
    for number in numbers:
        found = [value for outer in found for value in _values(outer, number) if isinstance(value, bytes)]
    return found


def _number(message: bytes, number: int) -> int:
    return next((value for value in _values(message, number) if isinstance(value, int)), 0)


def _text(message: bytes, *numbers: int) -> str:
    return next(iter(_messages(message, *numbers)), b"").decode(errors="replace")
