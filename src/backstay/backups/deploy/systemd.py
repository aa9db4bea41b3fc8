"""Generate the systemd units for the backup agent, plus maintenance units if an identity (a private key that decrypts
backups) is given.

    NAME.service            takes a backup if one is due
    NAME.timer              starts the service periodically
    NAME-failed.service     sends an alert if a run failed to start or was killed
    NAME-archive.service    archives every change (only with continuous archiving)
    NAME-maintain.*         hourly in-depth verification, merging and pruning on the host with the identity

Backups and maintenance may run on the same host. If `backstay admit --maintainer` has created a signing key,
maintenance runs use it. The agent cannot read that key or the identity.

systemd treats a non-zero exit status as a failure, including status 3 (some destinations did not receive the backup).
The exception is status 75, which indicates a transient error such as another run being in progress.
"""

import re
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path, PurePosixPath

from backstay.backups.deploy.deployment import LONGEST_MAINTENANCE, Deployment, above_shares, calendar_text, outermost
from backstay.durable.state_directory import StateDirectory

UNIT_ENDINGS = (
    ".timer",
    ".service",
    "-failed.service",
    "-archive.service",
    "-maintain.timer",
    "-maintain.service",
    "-maintain-failed.service",
)
"""The suffixes that follow the deployment name in unit file names."""

_HOUR_MINUTES = 60
_RESTARTED = "Type=simple\nRestart=always\nRestartSec=3"
"""The restart settings for a long-running service. systemd gives up on a service that starts more than five times in
ten seconds. The delay keeps a service below that limit if it exits immediately, for example because backstay.toml is
invalid.
"""
_ROOT = PurePosixPath("/")
_STATE_ROOT = PurePosixPath("/var/lib")
"""The directory under which systemd creates a service's `StateDirectory=`."""

_TEMPORARY = (PurePosixPath("/tmp"), PurePosixPath("/var/tmp"))
"""The temporary directories that the services share with the host. A killed command can leave unencrypted data in them
for a later run to remove. `PrivateTmp=` is not used because it would hide that data from the run.
"""

_SERVICE = """\
# Written by `backstay deploy systemd`. Save it in /etc/systemd/system, then run:
#   systemctl daemon-reload && systemctl enable --now {started}
# See `backstay run --help-all` for details.
[Unit]
Description=backstay: {what} of {cluster}
After=network-online.target
Wants=network-online.target
{on_failure}{requires}{advice}
[Service]
{kind}
{before}ExecStart={command}
# Object storage credentials and BACKSTAY_PASSWORD, one VARIABLE=value per line, readable only by root.
{variables}# Exit status 75 means that another run for this cluster is in progress.
SuccessExitStatus=75
{limit}
UMask=0077
Nice=10
IOSchedulingPriority=7
# Under memory pressure, the OOM killer selects this service before etcd.
OOMScoreAdjust=1000
# If only the drill's etcd process is killed, the run continues and deletes expired backups.
OOMPolicy=continue
NoNewPrivileges=true
# The etcd TLS keys and the repository and metrics directories may be owned by another user.
CapabilityBoundingSet=CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH
# PrivateDevices= requires space in /tmp, but a run must be able to start and report a full disk.
DevicePolicy=closed
SystemCallFilter=~@raw-io
ProtectSystem={protection}
ProtectHome=read-only
ProtectKernelTunables=true
ProtectKernelModules=true
ProtectKernelLogs=true
ProtectControlGroups=true
ProtectClock=true
ProtectHostname=true
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX
RestrictNamespaces=true
RestrictSUIDSGID=true
RestrictRealtime=true
LockPersonality=true
SystemCallArchitectures=native
{writable}"""

_ALERT_SERVICE = """\
# Written by `backstay deploy systemd`.
# Sends an alert if a run failed to start or was killed. This unit is not sandboxed because the sandbox may be the cause.
[Unit]
Description=backstay: reports that {what} of {cluster} has failed

[Service]
Type=oneshot
ExecStart=/bin/sh -c '\\
    SERVICE_RESULT=$$(systemctl show --value -p Result "$$0") \\
    EXIT_STATUS=$$(systemctl show --value -p ExecMainStatus "$$0") \\
    "$$@" --unit-failed' {unit} \\
    {command}
{variables}SuccessExitStatus=3 75
TimeoutStartSec=300
UMask=0077
"""

_INSTALL = """
[Install]
WantedBy=multi-user.target
"""

_ADVICE = (
    "# Maintenance runs use a separate signing key if every repository trusts that key. Create the key with the "
    "recovery kit:\n#   backstay admit REPO --maintainer --root-key KIT --state-dir {state}\n#   backstay maintainers "
    "REPO HOST-maintainer --root-key KIT       restricts the agents to taking backups\n"
)

_TIMER = """\
# Written by `backstay deploy systemd`.
[Unit]
Description=backstay: checks whether {what} of {cluster} is due

[Timer]
OnCalendar={calendar}
AccuracySec=1s
# Start immediately if a run was missed while the machine was off.
Persistent=true

[Install]
WantedBy=timers.target
"""


def systemd_units(
    deployment: Deployment,
    program: Sequence[str],
    *,
    configuration: PurePosixPath,
    identity: PurePosixPath | None = None,
) -> dict[str, str]:
    """Return the contents of the systemd units, keyed by file name.

    The first element of `program` is an absolute path. `configuration` is the path of backstay.toml on the host that
    runs the units.
    """
    name = deployment.name
    apart = [] if identity is None else [identity, PurePosixPath(StateDirectory(Path(deployment.state)).maintainer)]
    words = _words(deployment, program, configuration, None)
    units = {
        f"{name}.service": _service(deployment, name, "a backup", words, hidden=apart),
        f"{name}-failed.service": _alert_service(deployment, name, "a backup", words),
        f"{name}.timer": _timer(deployment, "a backup", deployment.timer_minutes),
    }
    if deployment.has_archive:
        own = f"{name}-archive"
        words = _words(deployment, program, configuration, None, command=("archive",))
        units[f"{own}.service"] = _service(deployment, own, "the archive", words, hidden=apart, never_ends=True)
    if identity is not None:
        own, what = f"{name}-maintain", "maintenance"
        words = _words(deployment, program, configuration, identity)
        units[f"{own}.service"] = _service(
            deployment, own, what, words, advice=_ADVICE.format(state=deployment.state), longest=LONGEST_MAINTENANCE
        )
        units[f"{own}-failed.service"] = _alert_service(deployment, own, what, words)
        units[f"{own}.timer"] = _timer(deployment, what, _HOUR_MINUTES)
    return units


def _words(
    deployment: Deployment,
    program: Sequence[str],
    configuration: PurePosixPath,
    identity: PurePosixPath | None,
    *,
    command: Sequence[str] = ("run", "--once"),
) -> list[str]:
    words = [*program, *command, "--cluster", deployment.cluster, "--config", str(configuration)]
    words += ["--state-dir", str(deployment.state)]
    if identity is not None:
        words += ["--identity", str(identity)]
    if (file := deployment.metrics_file(is_maintainer=identity is not None)) is not None and command[0] == "run":
        words += ["--metrics-file", str(file)]
    return words


def _service(
    deployment: Deployment,
    name: str,
    what: str,
    words: list[str],
    *,
    hidden: Sequence[PurePosixPath] = (),
    advice: str = "",
    longest: timedelta | None = None,
    never_ends: bool = False,
) -> str:
    """Return the text of a sandboxed service unit. The paths in `hidden` are inaccessible to the service."""
    places = [above_shares(place, deployment.shares) for place in deployment.directories]
    others = [*(place for place in places if place != _ROOT), *([deployment.metrics] if deployment.metrics else [])]
    own = before = ""
    if deployment.state.parts[:3] == _STATE_ROOT.parts and len(deployment.state.parts) > len(_STATE_ROOT.parts):
        own = f"StateDirectory={_path(deployment.state.relative_to(_STATE_ROOT))}\nStateDirectoryMode=0700\n"
    else:
        others.append(deployment.state)
        # The `+` prefix runs mkdir outside the unit's sandbox, because the sandbox can only mount an existing
        # directory.
        before = f"ExecStartPre=+/bin/mkdir -p -m 0700 {quoted(str(deployment.state))}\n"
    others += _TEMPORARY
    # Ask systemd to mount the repository disks before the service starts. The mounts are optional, so the backup is
    # still written to the other destinations if one of them fails.
    mounts = " ".join(dict.fromkeys(unit for place in deployment.directories for unit in _mount_units(place)))
    requires = f"Wants={mounts}\nAfter={mounts}\n" if mounts else ""
    return _SERVICE.format(
        variables=_variables(deployment, name),
        what=what,
        cluster=deployment.cluster.replace("%", "%%"),
        command=" \\\n    ".join(map(quoted, words)),
        started=f"{name}.service" if never_ends else f"{name}.timer",
        kind=_RESTARTED if never_ends else "Type=oneshot",
        limit="TimeoutStopSec=60"
        if never_ends
        else f"TimeoutStartSec={(longest or deployment.longest) // timedelta(seconds=1)}",
        requires=requires,
        before=before,
        on_failure="" if never_ends else f"OnFailure={name}-failed.service\n",
        protection="full" if _ROOT in places else "strict",
        advice=advice,
        writable=own
        + "".join(f"ReadWritePaths={_path(f'-{path}')}\n" for path in outermost(others))
        + "".join(f"InaccessiblePaths={_path(f'-{path}')}\n" for path in hidden)
        + (_INSTALL if never_ends else ""),
    )


def _alert_service(deployment: Deployment, name: str, what: str, words: Sequence[str]) -> str:
    """Return the alerting unit that systemd starts when the service `name` fails."""
    return _ALERT_SERVICE.format(
        what=what,
        cluster=deployment.cluster.replace("%", "%%"),
        unit=f"{name}.service",
        command=" \\\n    ".join(map(quoted, words)),
        variables=_variables(deployment, name),
    )


def _variables(deployment: Deployment, name: str) -> str:
    """Return the `EnvironmentFile=` lines for a unit. The unit's own file overrides the shared file, so that
    maintenance can use credentials with delete permission.
    """
    return "".join(f"EnvironmentFile=-/etc/backstay/{file}.env\n" for file in dict.fromkeys((deployment.name, name)))


def _mount_units(path: PurePosixPath) -> list[str]:
    """Return the mount unit names for `path` and its parents, escaped as by `systemd-escape`. Units that do not exist
    are harmless.
    """
    names = []
    for point in (*reversed(path.parents), path)[1:]:
        escaped = re.sub(rb"^\.|[^\w:./]", lambda found: b"\\x%02x" % found[0][0], bytes(point.relative_to(_ROOT)))
        names.append(f"{escaped.decode().replace('/', '-')}.mount")
    return names


def _timer(deployment: Deployment, what: str, minutes: int) -> str:
    calendar = "hourly" if minutes == _HOUR_MINUTES else calendar_text(minutes)
    return _TIMER.format(what=what, cluster=deployment.cluster.replace("%", "%%"), calendar=calendar)


def quoted(word: str) -> str:
    """Quote `word` for use in the command line of a systemd unit."""
    return _in_quotes(word.replace("%", "%%").replace("$", "$$"))


def _path(path: PurePosixPath | str) -> str:
    """Quote a path for a systemd setting other than a command line. `$` is not escaped because it has no special meaning there."""
    return _in_quotes(str(path).replace("%", "%%"))


def _in_quotes(escaped: str) -> str:
    if escaped and not any(char in escaped for char in " \t\n\"'\\;"):
        return escaped
    for mark, written in (("\\", "\\\\"), ('"', '\\"'), ("\n", "\\n"), ("\t", "\\t")):
        escaped = escaped.replace(mark, written)
    return f'"{escaped}"'
