"""Creates the systemd units of the agent, and those of maintenance if there is an identity (a key that decrypts backups).

    NAME.service            one run: back up if a backup is due
    NAME.timer              how often to check
    NAME-failed.service     sends an alert if a run could not start, or was killed
    NAME-archive.service    only for an archive: stores every change, and never ends
    NAME-maintain.*         deeper verification, merging and sweeping, once an hour, on the host that has the identity

The agent and the maintainer may run on one host. If `backstay admit --maintainer` created a key, the maintainer signs with it. The
agent can read neither this key nor the identity.

systemd reports a run as failed if its status is not 0. This includes status 3: some places got no backup. Only status 75 is not a
failure: another run of the same cluster is active.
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
"""What can follow NAME."""

_HOUR_MINUTES = 60
_RESTARTED = "Type=simple\nRestart=always\nRestartSec=3"
"""systemd gives up a service that starts more than five times within ten seconds, as with a broken backstay.toml."""
_ROOT = PurePosixPath("/")
_STATE_ROOT = PurePosixPath("/var/lib")
"""systemd creates the `StateDirectory=` of a service below this directory."""

_TEMPORARY = (PurePosixPath("/tmp"), PurePosixPath("/var/tmp"))
"""The services share these with the host. With `PrivateTmp=`, a run could not remove the plain data of a killed command."""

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
    """The units by file name. `program` begins with an absolute path.

    `configuration` is the path of backstay.toml on the host that runs the units.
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
    """A unit that cannot read the files in `hidden`."""
    places = [above_shares(place, deployment.shares) for place in deployment.directories]
    others = [*(place for place in places if place != _ROOT), *([deployment.metrics] if deployment.metrics else [])]
    own = before = ""
    if deployment.state.parts[:3] == _STATE_ROOT.parts and len(deployment.state.parts) > len(_STATE_ROOT.parts):
        own = f"StateDirectory={_path(deployment.state.relative_to(_STATE_ROOT))}\nStateDirectoryMode=0700\n"
    else:
        others.append(deployment.state)
        # `+` runs mkdir outside of the unit's sandbox, because the sandbox can only mount a directory that exists.
        before = f"ExecStartPre=+/bin/mkdir -p -m 0700 {quoted(str(deployment.state))}\n"
    others += _TEMPORARY
    # systemd tries to mount the disks of the places first. If that fails, the other places still get their backups.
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
    """The unit that systemd starts when the service `name` has failed."""
    return _ALERT_SERVICE.format(
        what=what,
        cluster=deployment.cluster.replace("%", "%%"),
        unit=f"{name}.service",
        command=" \\\n    ".join(map(quoted, words)),
        variables=_variables(deployment, name),
    )


def _variables(deployment: Deployment, name: str) -> str:
    """The variables of a later file replace those of an earlier one: maintenance may have keys that can delete."""
    return "".join(f"EnvironmentFile=-/etc/backstay/{file}.env\n" for file in dict.fromkeys((deployment.name, name)))


def _mount_units(path: PurePosixPath) -> list[str]:
    """The names that mounts at or above `path` would have, as `systemd-escape` writes them. Missing units do no harm."""
    names = []
    for point in (*reversed(path.parents), path)[1:]:
        escaped = re.sub(rb"^\.|[^\w:./]", lambda found: b"\\x%02x" % found[0][0], bytes(point.relative_to(_ROOT)))
        names.append(f"{escaped.decode().replace('/', '-')}.mount")
    return names


def _timer(deployment: Deployment, what: str, minutes: int) -> str:
    calendar = "hourly" if minutes == _HOUR_MINUTES else calendar_text(minutes)
    return _TIMER.format(what=what, cluster=deployment.cluster.replace("%", "%%"), calendar=calendar)


def quoted(word: str) -> str:
    """Quote `word` for a command line in a unit."""
    return _in_quotes(word.replace("%", "%%").replace("$", "$$"))


def _path(path: PurePosixPath | str) -> str:
    """Quote a path for a setting that is not a command line. In such a setting, `$` has no special meaning."""
    return _in_quotes(str(path).replace("%", "%%"))


def _in_quotes(escaped: str) -> str:
    if escaped and not any(char in escaped for char in " \t\n\"'\\;"):
        return escaped
    for mark, written in (("\\", "\\\\"), ('"', '\\"'), ("\n", "\\n"), ("\t", "\\t")):
        escaped = escaped.replace(mark, written)
    return f'"{escaped}"'
