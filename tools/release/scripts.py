"""The shell scripts that dpkg and rpm run around an installation.

A run during an upgrade would load files of both releases. So the scripts stop the timers first, and start them again afterwards.
The list of these timers is below /run: if the host reboots in between, systemd starts them anyway.
"""

WAIT_SECONDS = 600
"""For a run in progress. A drill can take hours, and the package manager must not hang for so long."""

_HAS_SYSTEMD = '[ -d "${DPKG_ROOT:-}/run/systemd/system" ]'
_PAUSED = '"${DPKG_ROOT:-}/run/backstay-paused-timers"'

RELOAD = f"if {_HAS_SYSTEMD}; then systemctl daemon-reload; fi"
STOP = f"if {_HAS_SYSTEMD}; then systemctl stop 'backstay@*.timer'; fi"
PAUSE = f"""\
if {_HAS_SYSTEMD}; then
    systemctl list-units --state=active --plain --no-legend 'backstay-*.timer' 'backstay@*.timer' |
    while read -r timer rest; do
        echo "$timer" >> {_PAUSED}
        systemctl stop "$timer" || true
    done
    seconds=0
    while [ $seconds -lt {WAIT_SECONDS} ] && [ -n "$(systemctl list-jobs --no-legend 'backstay*.service')" ]; do
        [ $seconds -gt 0 ] || echo "Waiting for a run of backstay to end ..."
        sleep 1
        seconds=$((seconds + 1))
    done
fi"""
NOTE_ENABLED = f"""\
if {_HAS_SYSTEMD}; then
    for link in "${{DPKG_ROOT:-}}"/etc/systemd/system/timers.target.wants/backstay@*.timer; do
        [ ! -L "$link" ] || echo "${{link##*/}}" >> {_PAUSED}
    done
fi"""
"""A removal stops the package's timers, but leaves them enabled. The next installation starts them again."""
RESUME = f"""\
if {_HAS_SYSTEMD}; then
    systemctl --no-block try-restart 'backstay-*-archive.service' || true
    if [ -f {_PAUSED} ]; then
        while read -r timer; do
            systemctl start "$timer" || echo "backstay's timer is stopped. Start it: systemctl start $timer" >&2
        done < {_PAUSED}
        rm {_PAUSED}
    fi
fi"""


def _script(*parts: str) -> str:
    return "\n".join(("#!/bin/sh", "set -e", *parts, ""))


def _on(action: str, script: str) -> str:
    return f'if [ "$1" = {action} ]; then\n{script}\nfi'


DEB_SCRIPTS = {
    "preinst": _script(_on("upgrade", PAUSE), _on("install", NOTE_ENABLED)),
    "postinst": _script(RELOAD, RESUME),
    "prerm": _script(_on("remove", STOP)),
    "postrm": _script(RELOAD, _on("abort-upgrade", RESUME)),
}
RPM_SCRIPTS = "\n".join(
    (
        *("%pre", f'if [ "$1" -gt 1 ]; then\n{PAUSE}\nelse\n{NOTE_ENABLED}\nfi'),
        *("%post", RELOAD),
        *("%preun", _on("0", STOP)),
        *("%postun", RELOAD),
        *("%posttrans", RESUME),  # only then has rpm deleted the old release's files
    )
)
