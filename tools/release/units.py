"""The systemd units in the packages: `systemctl enable --now backstay@CLUSTER.timer` backs up a cluster of backstay.toml.

They are those of `backstay deploy systemd`, for any cluster. That command writes stricter ones, because it reads where the
backups go.
"""

from datetime import timedelta
from pathlib import PurePosixPath

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.systemd import systemd_units

_ANY = Deployment("cluster", "", minutes=2, longest=timedelta(hours=4), state=PurePosixPath("/var/lib/backstay"))
_CONFIGURATION = PurePosixPath("/etc/backstay/backstay.toml")
_WRITTEN = """\
# Written by `backstay deploy systemd`. Save it in /etc/systemd/system, then run:
#   systemctl daemon-reload && systemctl enable --now backstay-cluster.timer
"""
_INSTALLED = """\
# Backs up a cluster of /etc/backstay/backstay.toml:
#   systemctl enable --now backstay@CLUSTER.timer
"""
_INSTANCE = (
    ("a backup of cluster", "a backup of %i"),
    ("--cluster \\\n    cluster ", "--cluster \\\n    %i "),
    (" \\\n    --state-dir \\\n    /var/lib/backstay\n", "\n"),  # the configuration may name another one
    ("/backstay-cluster.env\n", "/backstay-%i.env\n"),
)
_ALERT_SERVICE = (
    *_INSTANCE,
    ("# Written by `backstay deploy systemd`.\n", ""),
    ("backstay-cluster.service", "backstay@%i.service"),
)
_SERVICE = (
    *_INSTANCE,
    (_WRITTEN, _INSTALLED),
    ("backstay-cluster-failed.service", "backstay-failed@%i.service"),
    ("ProtectSystem=strict\n", "ProtectSystem=full\n"),  # the directories of the backups must stay writable
    ("ProtectHome=read-only\n", ""),  # they, or `state_dir`, may be below /home or /root
)
_TIMER = (
    ("# Written by `backstay deploy systemd`.\n", _INSTALLED),
    ("a backup of cluster is due\n", "a backup of %i is due\n"),
)


def template_units() -> dict[str, str]:
    """The units by file name."""
    units = systemd_units(_ANY, ["/usr/bin/backstay"], configuration=_CONFIGURATION)
    return {
        "backstay@.service": _changed(units["backstay-cluster.service"], _SERVICE),
        "backstay-failed@.service": _changed(units["backstay-cluster-failed.service"], _ALERT_SERVICE),
        "backstay@.timer": _changed(units["backstay-cluster.timer"], _TIMER),
    }


def _changed(unit: str, changes: tuple[tuple[str, str], ...]) -> str:
    for old, new in changes:
        if unit.count(old) != 1:
            raise ValueError(f"the unit of `backstay deploy systemd` no longer contains {old!r} once")
        unit = unit.replace(old, new)
    return unit
