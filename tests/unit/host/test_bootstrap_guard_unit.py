"""However a unit tells etcd its settings, a seal counts, and the unit's own file stays as it is."""

import os
from pathlib import Path

import pytest

from backstay.durable import LocalDisk
from backstay.host.bootstrap_guard_unit import DROP_IN, guard_unit
from backstay.host.discovery import HostFiles, discover, etcd_flags, systemd_unit
from tests.support.hosts import kubespray

UNIT = "etcd.service"
PLACE = f"etc/systemd/system/{UNIT}"
URLS = ("https://10.0.0.1:2380",)
THREE = "cp1=https://10.0.0.1:2380,cp2=https://10.0.0.2:2380,cp3=https://10.0.0.3:2380"
VARIABLES = f"ETCD_NAME=cp1\nETCD_INITIAL_CLUSTER={THREE}\nETCD_INITIAL_CLUSTER_STATE=new\n"
SETTINGS = f"name: cp1\ndiscovery-srv: example.com\ninitial-cluster: {THREE}  # all\ninitial-cluster-state: 'new'\n"


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ("Environment=ETCD_NAME=cp1\nExecStart=/usr/bin/etcd", "Environment="),
        ("EnvironmentFile=-/etc/default/etcd\nExecStart=/usr/bin/etcd", "the environment file"),
        (f"ExecStart=/usr/bin/etcd --name=cp1 --initial-cluster {THREE} --initial-cluster-state=new", "ExecStart="),
        (f"ExecStart=/bin/bash -c \"GOMAXPROCS=2 /usr/bin/etcd --initial-cluster='{THREE}' --name=cp1\"", "ExecStart="),
        (
            "EnvironmentFile=/etc/default/etcd\nExecStart=/usr/bin/env FOO=100%% etcd --initial-cluster-state=new",
            "ExecStart=",
        ),
        (
            "ExecStart=/usr/bin/etcd --initial-cluster=cp1=https://10.0.0.1:2380 --initial-cluster-state=existing",
            "nothing, as it is sealed",
        ),
        ("ExecStart=/usr/bin/etcd --config-file /etc/etcd/etcd.yaml", ""),
        ("Environment=ETCD_DISCOVERY_SRV=example.com\nExecStart=/usr/bin/etcd --name=cp1", "ExecStart="),
        (
            "ExecStart=/usr/bin/etcd --discovery-token=1 --discovery-endpoints http://10.0.0.9:2379 --name=cp1",
            "ExecStart=",
        ),
    ],
    ids=["variables", "file", "flags", "script", "env", "sealed", "settings", "DNS", "discovery"],
)
def test_a_seal_counts_and_is_made_twice_as_once(service: str, expected: str, tmp_path: Path) -> None:
    """etcd refuses `--initial-cluster` beside `--discovery-srv` and its relatives."""
    files = HostFiles(tmp_path)
    for place, text in (
        (PLACE, f"[Service]\n{service}\n"),
        (f"{PLACE}.d/override.conf", "[Service]\nNice=-5\n"),
        ("etc/default/etcd", VARIABLES),
        ("etc/etcd/etcd.yaml", SETTINGS),
    ):
        (tmp_path / place).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / place).write_text(text)
    for _ in range(2):
        guard_unit(files, UNIT, "cp1", URLS, LocalDisk())
        found = discover(tmp_path).chosen
        assert found is not None
        assert found.flags["initial-cluster"] == "cp1=https://10.0.0.1:2380"
        assert found.flags["initial-cluster-state"] == "existing"
        assert not any(name.startswith("discovery") for name in found.flags), (
            "etcd ends where it has two ways to its cluster"
        )
        merged = systemd_unit.read_service(files, f"/{PLACE}")
        given = etcd_flags.of_words(merged.arguments_of("etcd") or ())
        assert given.keys().isdisjoint(etcd_flags.of_variables(merged.variables)), "etcd ends where it has both"
    drop_in = tmp_path / f"{PLACE}.d" / DROP_IN
    assert drop_in.exists() == expected.endswith("=")
    if drop_in.exists():
        assert expected in drop_in.read_text()
    assert ((tmp_path / "etc/default/etcd").read_text() != VARIABLES) == (expected == "the environment file")
    assert (tmp_path / PLACE).read_text() == f"[Service]\n{service}\n"


@pytest.mark.parametrize("deployment", kubespray.DEPLOYMENTS)
def test_kubespray_is_guarded_in_the_file_that_docker_reads_and_that_its_reset_deletes(
    deployment: str, tmp_path: Path
) -> None:
    """Flags would conflict with the variables of --env-file, and a drop-in would stop the next installation."""
    kubespray.write(tmp_path, kubespray.etcd_files(deployment, "etcd1", "10.0.0.1", THREE))
    before = kubespray.read(tmp_path)
    guard_unit(HostFiles(tmp_path), UNIT, "etcd1", URLS, LocalDisk())
    after = kubespray.read(tmp_path)
    assert {path for path in after if after[path] != before.get(path)} == {kubespray.ENVIRONMENT}
    assert set(after[kubespray.ENVIRONMENT].splitlines()) ^ set(before[kubespray.ENVIRONMENT].splitlines()) == {
        f"ETCD_INITIAL_CLUSTER={THREE}",
        "ETCD_INITIAL_CLUSTER=etcd1=https://10.0.0.1:2380",
        "ETCD_INITIAL_CLUSTER_STATE=new",
        "ETCD_INITIAL_CLUSTER_STATE=existing",
    }


def test_flags_are_not_added_to_a_script_that_sets_their_variables(tmp_path: Path) -> None:
    script = '#!/bin/sh\nexport ETCD_INITIAL_CLUSTER_STATE=new\nexec /opt/etcd --name cp1 "$@"\n'
    kubespray.write(tmp_path, {f"/{PLACE}": "[Service]\nExecStart=/usr/bin/etcd\n", "/usr/bin/etcd": script})
    with pytest.raises(ValueError, match="manually"):
        guard_unit(HostFiles(tmp_path), UNIT, "cp1", URLS, LocalDisk())


def test_an_ineffective_bootstrap_guard_leaves_no_files(tmp_path: Path) -> None:
    unit = tmp_path / PLACE
    unit.parent.mkdir(parents=True)
    unit.write_text("[Service]\nEnvironment='OPTIONS=--initial-cluster-state=new'\nExecStart=/usr/bin/etcd $OPTIONS\n")
    with pytest.raises(ValueError, match="manually"):
        guard_unit(HostFiles(tmp_path), UNIT, "cp1", URLS, LocalDisk())
    assert not list((tmp_path / f"{PLACE}.d").iterdir())


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to others")
def test_settings_that_are_sealed_can_still_be_read_by_the_user_of_etcd(tmp_path: Path) -> None:
    settings = tmp_path / "etc/etcd.yaml"
    (tmp_path / PLACE).parent.mkdir(parents=True)
    (tmp_path / PLACE).write_text("[Service]\nUser=etcd\nExecStart=/usr/bin/etcd --config-file /etc/etcd.yaml\n")
    settings.write_text(SETTINGS)
    settings.chmod(0o640)
    os.chown(settings, 0, 997)
    guard_unit(HostFiles(tmp_path), UNIT, "cp1", URLS, LocalDisk())
    found = settings.stat()
    assert "existing" in settings.read_text()
    assert (found.st_gid, found.st_mode & 0o777) == (997, 0o640)
