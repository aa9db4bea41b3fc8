"""An etcd behind a shell script: a wrapper of a unit, or an init script."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from backstay.host.discovery import Installation, InstallationKind, discover

UNIT = "/etc/systemd/system/etcd.service"
SYSTEMD = "/run/systemd/system/etcd.service.d/x"

KUBESPRAY = {
    UNIT: "[Service]\nExecStart=/usr/local/bin/etcd\n",
    "/etc/etcd.env": "ETCD_DATA_DIR=/data\n",
    "/usr/local/bin/etcd": """#!/bin/bash
/usr/bin/docker stop etcd
/usr/bin/docker run \\
  --restart=on-failure:5 --env-file=/etc/etcd.env --net=host \\
  -v /srv/etcd:/data:rw \\
  --name=etcd1 \\
  quay.io/coreos/etcd:v3.5.3 /usr/local/bin/etcd "$@"
""",
}
COREOS = {
    "/usr/lib/systemd/system/etcd-member.service": "[Service]\nEnvironment=ETCD_DATA_DIR=/srv/etcd ETCD_IMAGE_TAG=v3.5.3\n"
    'ExecStart=/usr/lib/coreos/etcd-wrapper $ETCD_OPTS --name="one" --data-dir=/data\n',
    "/usr/lib/coreos/etcd-wrapper": """#!/bin/bash -e
if [[ -z "${ETCD_DATA_DIR}" ]]; then echo "etcd has no directory"; exit 1; fi
ETCD_IMAGE_URL="${ETCD_IMAGE_URL:-quay.io/coreos/etcd}"
DATA="${ETCD_DATA_DIR}"
uid=$(id -u "${ETCD_USER}")
exec docker run --user="${uid}" --volume="${DATA}:/data" "${ETCD_IMAGE_URL}:${ETCD_IMAGE_TAG}" /usr/local/bin/etcd "$@"
""",
}
DEBIAN = {
    SYSTEMD: "",
    "/etc/default/etcd": 'DAEMON_ARGS="--data-dir=/srv/etcd"\n',
    "/etc/init.d/etcd": """#!/bin/sh
NAME=etcd
DAEMON=/usr/bin/$NAME
[ -r /etc/default/$NAME ] && . /etc/default/$NAME
do_start() {
    start-stop-daemon --start --pidfile $PIDFILE --exec $DAEMON -- \\
        $DAEMON_ARGS >> /var/log/etcd.log 2>&1
}
do_stop() { start-stop-daemon --stop --name etcd; }
""",
}
SHELL_IN_SHELL = {
    "/etc/init.d/etcd": """#!/bin/sh
ARGS="--data-dir=/srv/etcd"
start-stop-daemon --start --startas /bin/sh -- -c "exec /usr/bin/etcd $ARGS >> /var/log/etcd.log 2>&1"
""",
}
OPENRC = {
    "/etc/init.d/etcd": '#!/sbin/openrc-run\ncommand="/usr/bin/etcd"\ncommand_args="--data-dir=/srv/etcd"\n',
}


def found(root: Path, files: Mapping[str, str]) -> Installation:
    for path, text in files.items():
        place = root / path.lstrip("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)
    chosen = discover(root).chosen
    assert chosen is not None
    return chosen


@pytest.mark.parametrize("files", [KUBESPRAY, COREOS, DEBIAN, SHELL_IN_SHELL, OPENRC])
def test_a_script_says_where_the_data_is(files: Mapping[str, str], tmp_path: Path) -> None:
    assert found(tmp_path, files).data_dir == tmp_path / "srv/etcd"


def test_an_init_script_is_a_unit_where_systemd_runs(tmp_path: Path) -> None:
    chosen = found(tmp_path, DEBIAN)
    assert (chosen.kind, chosen.unit) == (InstallationKind.SYSTEMD, "etcd.service")
    assert chosen.output == tmp_path / "var/log/etcd.log"


@pytest.mark.parametrize(
    ("start", "strays", "output"),
    [
        ("/bin/sh -c 'exec /usr/bin/etcd --name=a >> /var/log/etcd.log 2>&1'", (), "var/log/etcd.log"),
        ("/usr/bin/etcd --name=a >> /var/log/etcd.log 2>&1", (">>", "/var/log/etcd.log", "2>&1"), None),
    ],
    ids=["shell", "no shell"],
)
def test_only_a_shell_redirects(start: str, strays: tuple[str, ...], output: str | None, tmp_path: Path) -> None:
    chosen = found(tmp_path, {UNIT: f"[Service]\nExecStart={start}\n"})
    assert (chosen.strays, chosen.output) == (strays, tmp_path / output if output else None)


def test_a_container_is_preferred_to_a_disabled_unit(tmp_path: Path) -> None:
    """A package has left its unit, and nobody has used it since."""
    settings = (
        '{"Name": "/etcd", "Path": "etcd", "Config": {"Image": "etcd"}, "MountPoints": {"/d": {"Source": "/srv/etcd"}}}'
    )
    files = {
        UNIT: "[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd\n",
        "/var/lib/etcd/member/x": "",
        "/srv/etcd/member/x": "",
        "/var/lib/docker/containers/1/config.v2.json": settings.replace(
            '"etcd", "Config"', '"etcd", "Args": ["--data-dir=/d"], "Config"'
        ),
    }
    assert found(tmp_path, files).kind is InstallationKind.CONTAINER
    enabled = {"/etc/systemd/system/multi-user.target.wants/etcd.service": ""}
    assert found(tmp_path, enabled).kind is InstallationKind.SYSTEMD
