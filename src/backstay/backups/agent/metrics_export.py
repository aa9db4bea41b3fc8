"""Publish metrics to a file for node_exporter's textfile collector, or to a Pushgateway. Export errors never cause a
backup run to fail.

The file is replaced atomically. A push normally replaces all metrics in its group (cluster and role). If the agent does
not know when every destination last succeeded, metrics that the push does not include are left in place.
"""

import os
from base64 import b64encode
from collections.abc import Callable, Iterable
from pathlib import Path
from urllib.parse import SplitResult, quote, unquote, urlsplit

from backstay import errors
from backstay.durable import Disk, hold_file
from backstay.https.connection import HTTP_FAILURES, http_connection, send_once
from backstay.https.tls import client_context
from backstay.runtime import file_status

PUSH_SECONDS = 10.0
_MODE = 0o644
"""The mode of the metrics file. It is world-readable because the collector runs as a different user."""


def series_beside(path: Path) -> frozenset[str]:
    """Return the backstay series in the other `.prom` files in the same directory. node_exporter drops a series that
    appears in two files.
    """
    found: set[str] = set()
    for other in file_status.glob(path.parent, "*.prom"):
        if other.name == path.name:
            continue
        try:
            lines = other.read_text(errors="replace").splitlines()
        except OSError:
            continue  # The file was deleted in the meantime or is unreadable.
        found |= {line.rpartition(" ")[0] for line in lines if line.startswith("backstay_")}
    return frozenset(found)


def write_textfile(disk: Disk, path: Path, text: str) -> None:
    """Atomically replace the metrics file with `text`. Raises `MetricsUnsent` on failure."""
    try:
        held = hold_file(disk, path.parent, _MODE, name=path.name)
        try:
            disk.write(held.descriptor, [text.encode()])
            disk.sync(held.descriptor)
            # Overwriting is safe because the file contains only current values, not history.
            os.replace(held.path, path)
        except OSError:
            held.path.unlink(missing_ok=True)
            raise
        finally:
            os.close(held.descriptor)
        disk.sync_directory(path.parent)
    except OSError as problem:
        raise errors.MetricsUnsent(
            "the metrics file could not be written", where=str(path), why=problem.strerror or str(problem)
        ) from problem


def update_textfile(disk: Disk, path: Path, change: Callable[[str], str]) -> None:
    """Rewrite the metrics file by applying `change` to its contents. An unreadable file is treated as empty. Raises
    `MetricsUnsent` on failure.
    """
    try:
        text = path.read_text()
    except OSError, ValueError:
        text = ""
    write_textfile(disk, path, change(text))


def _split_url(address: str) -> SplitResult | None:
    """Split an HTTP or HTTPS URL, or return None if it is invalid.

    If a password contains an unescaped `/`, `?` or `#`, the parser mistakes the start of the password for a port. Its
    error is discarded because it could reveal that part of the password. A URL with an `@` after the host is rejected
    for the same reason.
    """
    try:
        parts = urlsplit(address)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        return None
    return parts if is_valid and address.count("@") == parts.netloc.count("@") else None


def push(address: str, groups: Iterable[tuple[str, str]], text: str, *, replace: bool = True) -> None:
    """Push metrics to a Pushgateway under the job `backstay` and the grouping labels `groups`.

    If `replace` is true, the group's other metrics are deleted. Credentials in `address` are never included in
    messages. Raises `MetricsUnsent` on failure.
    """
    parts = _split_url(address)
    if parts is None:
        raise errors.MetricsUnsent(
            "the Pushgateway URL is invalid",
            why="the URL must have the form http://pushgateway:9091; percent-encode any /, ? or # in a password",
        )
    host = parts.hostname or ""
    port = parts.port
    path = "".join(
        [
            parts.path.rstrip("/"),
            "/metrics/job/backstay",
            *(f"/{name}/{quote(value, safe='')}" for name, value in groups),
        ]
    )
    headers = {"Content-Type": "text/plain; version=0.0.4"}
    if parts.username:
        user_info = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        headers["Authorization"] = "Basic " + b64encode(user_info.encode()).decode()
    tls = client_context() if parts.scheme == "https" else None
    where = f"{parts.scheme}://{host}{f':{port}' if port else ''}"
    try:
        connection = http_connection(host, port, timeout=PUSH_SECONDS, tls=tls)
        response = send_once(connection, "PUT" if replace else "POST", path, text.encode(), headers, limit=200)
    except (*HTTP_FAILURES, UnicodeError) as problem:
        raise errors.MetricsUnsent(
            "the metrics could not be sent to the Pushgateway", where=where, why=str(problem)
        ) from problem
    if not 200 <= response.status < 300:
        reply = response.body.decode("utf-8", "replace").strip()
        raise errors.MetricsUnsent(
            "the Pushgateway rejected the metrics", where=where, why=f"{response.status} {reply}"
        )
