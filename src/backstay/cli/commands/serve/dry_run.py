"""The output of `backstay serve --dry-run` and `backstay serve --print-systemd-unit`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from backstay.backups.deploy.systemd import quoted
from backstay.cli.options.shared import Format
from backstay.cli.output.result import show
from backstay.formats.data_directory import MEMBER
from backstay.runtime import file_status
from backstay.server.settings import AutoCompaction, CompactionMode, Resolved
from backstay.text.values import size_text

_DEFAULT_QUOTA = 2 << 30


def show_plan(resolved: Resolved, source: str | None, output: Format) -> None:
    """Print the server's effective settings for --dry-run."""
    plan = planned(resolved, source)
    show(plan, output, lambda: "\n".join(_lines(plan)))


def planned(resolved: Resolved, source: str | None) -> dict[str, Any]:
    """Return the server's effective settings for JSON and YAML output. The field names are stable."""
    settings = resolved.settings
    there = file_status.exists(settings.data_directory / MEMBER)
    return {
        "source": source,
        "data_directory": str(settings.data_directory) if source is None else None,
        "founds": source is None and not there,
        "name": settings.name,
        "listen_client_urls": [url.text for url in settings.listen_client_urls],
        "listen_client_http_urls": [url.text for url in settings.listen_client_http_urls],
        "listen_metrics_urls": [url.text for url in settings.listen_metrics_urls],
        "advertise_client_urls": list(settings.advertise_client_urls),
        "peer_urls": list(settings.peer_urls),
        "quota_bytes": settings.quota_bytes or _DEFAULT_QUOTA,
        "snapshot_count": settings.snapshot_count,
        "auto_compaction": _compaction(settings.auto_compaction),
        "notices": [
            {"message": notice.message, **{name: str(value) for name, value in notice.fields.items()}}
            for notice in resolved.notices
        ],
    }


def _compaction(found: AutoCompaction | None) -> str:
    if found is None:
        return "none"
    return f"{found.retention:g} {'revisions' if found.mode is CompactionMode.REVISION else 'seconds'}"


def _lines(plan: dict[str, Any]) -> list[str]:
    if plan["source"] is not None:
        where = f"{plan['source']}, read-only"
    else:
        where = f"{plan['data_directory']}, {'new database' if plan['founds'] else 'existing database'}"
    quota = "none" if plan["quota_bytes"] < 0 else size_text(plan["quota_bytes"])
    rows = {
        "serves": where,
        "name": plan["name"],
        "listens on": ", ".join(plan["listen_client_urls"]),
        "HTTP on": ", ".join(plan["listen_client_http_urls"]),
        "metrics on": ", ".join(plan["listen_metrics_urls"]),
        "advertises": ", ".join(plan["advertise_client_urls"]),
        "quota": quota,
        "auto compaction": plan["auto_compaction"],
    }
    lines = [f"{label + ':':<17}{text}" for label, text in rows.items() if text]
    for notice in plan["notices"]:
        about = ", ".join(f"{name}: {value}" for name, value in notice.items() if name != "message")
        lines.append(f"note: {notice['message']}" + (f" ({about})" if about else ""))
    return [*lines, "No changes were made."]


_UNIT = """\
# Written by `backstay serve --print-systemd-unit`. Save it as /etc/systemd/system/backstay.service, then
#   systemctl daemon-reload && systemctl enable --now backstay
[Unit]
Description=backstay: an etcd v3 store
After=network-online.target
Wants=network-online.target
# etcd.service would listen on the same ports.
Conflicts=etcd.service

[Service]
Type=notify
# Relative paths are resolved against this directory.
WorkingDirectory={directory}
ExecStart={command}
ExecReload=/bin/kill -HUP $MAINPID
# The server stops within seconds. The data directory remains usable even if it is killed.
TimeoutStopSec=30
# The server exits with this status if it is stopped before it is ready.
SuccessExitStatus=130
Restart=on-failure
RestartSec=2
LimitNOFILE=65536
UMask=0077
NoNewPrivileges=true
ProtectSystem=full
ProtectKernelTunables=true
ProtectControlGroups=true
RestrictSUIDSGID=true
{keys}
[Install]
WantedBy=multi-user.target
"""


_KEYS = """\
# Prevent encryption keys from being written to swap or core dumps.
MemorySwapMax=0
LimitCORE=0
"""


def systemd_unit(program: Sequence[str], arguments: Sequence[str], directory: Path, *, has_keys: bool = False) -> str:
    """Return a systemd unit that runs `program` with `arguments` in `directory`. The paths of the program and the
    directory must be absolute.
    """
    command = " \\\n    ".join(quoted(word) for word in (*program, *arguments))
    return _UNIT.format(command=command, keys=_KEYS if has_keys else "", directory=str(directory).replace("%", "%%"))
