"""Repairs of settings are made on real files, and undone; where doctor has no repair, it names what has to change."""

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from backstay.cluster.flag_values import mistakes, refusal_in_log
from backstay.doctor.facts import ClosedPath
from backstay.doctor.probes import disks, machine
from backstay.doctor.repairs.steps import Machine, StopUnit
from backstay.durable import LocalDisk
from backstay.host import Listener, LocalHost, Process
from backstay.host.discovery import discover
from backstay.runtime.clock import SystemClock
from tests.support.incidents.doctor_units import UNIT, drop_ins, host, repaired, said
from tests.unit.doctor.healthy import FACTS, log_of, peer


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        (
            "etcd \\\n  --name=a \\\nRestart=on-failure\nRestartSec=5\n",
            "etcd \\\n  --name=a \nRestart=on-failure\nRestartSec=5\n",
        ),
        ("etcd --name=a >> /var/log/etcd.log 2>&1\nUser=root\n", "etcd --name=a\nUser=root\n"),
        ("etcd \\\\\n  --name=a\n", "etcd \\\n  --name=a\n"),
        ("etcd \\ \n  --name=a\n", "etcd \\\n  --name=a\n"),
    ],
    ids=["a line too many", "a redirection", "two backslashes", "a space after the backslash"],
)
def test_a_stray_word_is_removed_from_the_unit(wrong: str, right: str, tmp_path: Path) -> None:
    found = repaired(host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/{wrong}"))
    assert (found.cause, str(found.repair.steps[-1])) == ("settings-wrong", "restart etcd.service")
    assert (tmp_path / UNIT).read_text() == f"[Service]\nExecStart=/usr/bin/{right}"


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("--quota-backend-bytes=8G", "--quota-backend-bytes=8589934592"),
        ('--name="a" --quota-backend-bytes "8G"', '--name="a" --quota-backend-bytes "8589934592"'),
        ("--listen-peer-urls=http://cp1:2380", "--listen-peer-urls=http://10.0.0.1:2380"),
        ("--listen-peer-urls=http://10.0.0.1:2380/", "--listen-peer-urls=http://10.0.0.1:2380"),
        ("--listen-peer-urls=10.0.0.1:2380", "--listen-peer-urls=http://10.0.0.1:2380"),
        ("--name=b --initial-cluster=a=http://10.0.0.1:2380", "--name=a --initial-cluster=a=http://10.0.0.1:2380"),
        (
            "--name=a --initial-cluster=a=http://10.0.0.1:2380 --initial-advertise-peer-urls=http://127.0.0.1:2380",
            "--name=a --initial-cluster=a=http://10.0.0.1:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380",
        ),
        (
            "--name=b --initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380",
            "--name=a --initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380",
        ),
        ("--name=a --enable-v2=true", "--name=a"),
        ("--experimental-initial-corrupt-check=true --name=a", "--feature-gates=InitialCorruptCheck=true --name=a"),
        ("--experimental-max-learners=2", "--max-learners=2"),
        ("--experimental-max-learners=2 --enable-v2=true --name=a", "--max-learners=2 --name=a"),
        (
            "--listen-client-urls=http://:2379 --listen-peer-urls=http://:2380 --advertise-client-urls=http://:2379",
            "--listen-client-urls=http://10.0.0.1:2379 --listen-peer-urls=http://10.0.0.1:2380 "
            "--advertise-client-urls=http://10.0.0.1:2379",
        ),
    ],
)
def test_the_repair_replaces_the_wrong_value(wrong: str, right: str, tmp_path: Path) -> None:
    found = host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/etcd {wrong}\n")
    assert (
        repaired(replace(found, release="3.7.3", addresses=frozenset({"10.0.0.1", "127.0.0.1"}))).cause
        == "settings-wrong"
    )
    assert (tmp_path / UNIT).read_text() == f"[Service]\nExecStart=/usr/bin/etcd {right}\n"


def test_a_unit_of_podman_is_corrected_in_the_file_that_generates_it(tmp_path: Path) -> None:
    """systemd writes the unit itself again at each reload."""
    quadlet = tmp_path / "etc/containers/systemd/etcd.container"
    unit = tmp_path / "run/systemd/generator/etcd.service"
    for place in (quadlet, unit):
        place.parent.mkdir(parents=True)
    quadlet.write_text("[Container]\nImage=etcd:v3.6.1\nExec=etcd --name=a --quota-backend-bytes=8G\n")
    unit.write_text(
        "[Unit]\nSourcePath=/etc/containers/systemd/etcd.container\n[Service]\nExecStart=/usr/bin/podman run --name=etcd "
        "-v /srv/etcd:/a.etcd etcd:v3.6.1 etcd --name=a --quota-backend-bytes=8G\n"
    )
    repaired(host(tmp_path))
    assert "--quota-backend-bytes=8589934592\n" in quadlet.read_text()


def test_a_setting_that_is_missing_is_added(tmp_path: Path) -> None:
    found = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --listen-client-urls=http://0.0.0.0:2379\n")
    repaired(replace(found, addresses=frozenset({"10.0.0.1"})))
    assert discover(tmp_path).chosen.flags["advertise-client-urls"] == "http://10.0.0.1:2379"


def test_a_peer_address_that_a_compose_file_lacks_goes_below_the_name_of_its_member(tmp_path: Path) -> None:
    """Without it, etcd advertises localhost, and the other members are in other containers."""
    compose = tmp_path / "srv/compose.yml"
    compose.parent.mkdir()
    member = "  {0}:\n    environment:\n      - ETCD_NAME={0}\n      - ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380\n"
    compose.write_text("services:\n" + member.format("a") + member.format("b"))
    variables = ["ETCD_NAME=b", "ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380"]
    project = "com.docker.compose.project"
    labels = {f"{project}.working_dir": "/srv", f"{project}.config_files": "/srv/compose.yml"}
    settings = {
        "Name": "/b",
        "Path": "etcd",
        "Config": {"Image": "etcd:v3.6.1", "Env": variables, "Labels": labels},
        "MountPoints": {"/b.etcd": {"Source": "/srv/b"}},
    }
    assert repaired(host(tmp_path, container=json.dumps(settings))).repair.steps[-1].compose_file == str(compose)
    assert compose.read_text().endswith(
        "      - ETCD_NAME=b\n      - ETCD_INITIAL_ADVERTISE_PEER_URLS=http://b:2380\n"
        "      - ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380\n"
    )


def test_a_failed_discovery_gets_replacement_settings(tmp_path: Path) -> None:
    found = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --name=a --discovery=http://d/1\n")
    assert "--initial-cluster=a=http://localhost:2380,..." in said(found).sentence


def test_flags_stay_and_the_variables_that_repeat_them_go(tmp_path: Path) -> None:
    """The unit of an old package gives most settings twice, and etcd refuses that from 3.4 on."""
    text = '[Service]\nEnvironment=ETCD_NAME=a ETCD_DATA_DIR=/d\nExecStart=/usr/bin/etcd --name="${ETCD_NAME}" --logger=zap\n'
    repaired(host(tmp_path, unit=text))
    assert (
        drop_ins(tmp_path)
        == "[Service]\nUnsetEnvironment=ETCD_NAME\nExecStart=\nExecStart=/usr/bin/etcd --logger=zap --name=a\n"
    )


def test_directories_above_the_data_keep_their_owner(tmp_path: Path) -> None:
    """`chown -R` of a key's parent directory once gave /root to etcd."""
    found = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --data-dir=/srv/etcd\nUser=998\n")
    closed = (ClosedPath(Path("/srv/etcd"), 0, 0, 0o700), ClosedPath(Path("/srv"), 0, 0, 0o700, is_parent=True))
    steps = said(replace(found, closed=closed)).repair.steps
    assert list(map(str, steps[:2])) == ["change the owner of /srv/etcd to 998:998", "set the mode of /srv to 0711"]


def test_a_second_etcd_on_the_port_is_stopped_for_good(tmp_path: Path) -> None:
    container = {
        "Name": "/mine",
        "Path": "etcd",
        "Config": {"Image": "etcd"},
        "MountPoints": {"/default.etcd": {"Source": "/srv"}},
    }
    both = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --data-dir=/old\n", container=json.dumps(container))
    second = Process(7, "etcd", ("etcd", "--data-dir=/old"), 0)
    found = said(
        replace(both, processes=(second,), strangers=frozenset({7}), listeners=(Listener("127.0.0.1", 2379, 7),))
    )
    assert (found.cause, found.repair.steps[0]) == ("port-taken", StopUnit("etcd.service"))


def test_an_etcd_started_by_hand_without_settings_counts_as_a_second_etcd(tmp_path: Path) -> None:
    """Its data is below the directory where it was started: https://github.com/etcd-io/etcd/issues/5688."""
    of = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --data-dir=/var/lib/etcd\n")
    second = Process(7, "etcd", ("etcd",), 0, variables={"PWD": "/root"})
    started = Mock(root=tmp_path, lock_holder=lambda _: None, processes=lambda: (second,), connections=lambda _: ())
    assert machine.with_processes(of, started).strangers == {7}


def test_only_a_person_replaces_a_container_without_a_program(tmp_path: Path) -> None:
    settings = {
        "Name": "/etcd",
        "Path": "--name=a",
        "Args": ["--data-dir=/data"],
        "Config": {"Image": "quay.io/coreos/etcd:v3.5.9", "Cmd": ["--name=a", "--data-dir=/data"]},
        "MountPoints": {"/data": {"Source": "/srv/etcd"}},
        "State": {"Error": 'exec: "--name=a": executable file not found in $PATH'},
    }
    of = host(tmp_path, container=json.dumps(settings))
    (tmp_path / "var/lib/docker/containers/1/hostconfig.json").write_text('{"NetworkMode": "host"}')
    found = said(replace(of, installation=discover(tmp_path).chosen))
    assert (found.cause, found.repair, found.next_command.split()[:3]) == (
        "settings-wrong",
        None,
        ["sudo", "docker", "inspect"],
    )
    assert "with Docker, this requires recreating the container" in found.decision


def test_the_owners_of_an_operating_system_stay(tmp_path: Path) -> None:
    """After a reboot, the system's disk may be mounted where etcd's was."""
    disk = tmp_path / "data"
    for each in ("bin", "etc", "usr"):
        (disk / each).mkdir(parents=True)
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/passwd").write_text("etcd:x:998:998::/:/sbin/nologin\n")
    of = host(tmp_path, unit="[Service]\nUser=etcd\nExecStart=/usr/bin/etcd --data-dir=/data\n")
    assert of.installation is not None
    looked = disks.with_disks(replace(of, data_dir=disk, private_paths=()), LocalHost(tmp_path))
    found = said(replace(looked, data_disk=None))
    assert (found.cause, found.repair, found.next_command.split()[0]) == ("wrong-directory", None, "lsblk")
    assert (looked.closed, looked.private_paths) == ((), ())


def test_a_container_that_is_killed_again_and_again_needs_more_memory(tmp_path: Path) -> None:
    of = host(
        tmp_path,
        unit="[Service]\nExecStart=/usr/bin/docker run --memory=512M -v /data:/data etcd:v3.5.9 etcd --data-dir=/data\n",
    )
    last = "etcd.service: Main process exited, code=exited, status=137/n/a"
    found = said(replace(of, log=log_of("journalctl -u etcd", (last,), killed=2)))
    assert found.cause == "out-of-memory"
    assert "container memory limit" in found.decision


def test_an_error_of_docker_is_shown(tmp_path: Path) -> None:
    lines = (
        "/usr/bin/docker: Error response from daemon: Could not find container for entity id 7d74e.",
        "Error response from daemon: No such container: etcd",
    )
    of = host(
        tmp_path,
        unit="[Service]\nExecStart=/usr/bin/docker run --name etcd -v /data:/data etcd:v3.5.9 etcd --data-dir=/data\n",
    )
    found = said(replace(of, log=log_of("journalctl -u etcd", lines)))
    assert "Could not find container for entity id 7d74e." in found.sentence


COPIED = (
    "--name=b --initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380 "
    "--initial-advertise-peer-urls=http://10.0.0.1:2380"
)


def test_a_member_gets_its_own_name_before_it_joins(tmp_path: Path) -> None:
    """Settings copied from another member: https://github.com/etcd-io/etcd/issues/13462."""
    of = host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/etcd {COPIED}\n")
    found = repaired(replace(of, peers=(peer("b", "http://10.0.0.2:2379", True, True, {3}),)))
    assert len(found.repair.steps) == 1, "it must not start without data"
    assert "etcd --name=a --initial-cluster=a=http" in (tmp_path / UNIT).read_text()


def test_a_pod_without_data_does_not_start_before_its_data_is_back(tmp_path: Path) -> None:
    """The kubelet starts a corrected manifest at once, and etcd would create an empty cluster."""
    manifest = tmp_path / "etc/kubernetes/manifests/etcd.yaml"
    manifest.parent.mkdir(parents=True)
    words = "".join(f"    - {each}\n" for each in ("etcd", *COPIED.split()))
    manifest.write_text(
        "kind: Pod\nmetadata:\n  name: etcd\n  namespace: kube-system\nspec:\n  containers:\n  - name: etcd\n"
        f"    image: registry.k8s.io/etcd:3.6.1-0\n    command:\n{words}"
    )
    found = said(replace(host(tmp_path), peers=(peer("b", "http://10.0.0.2:2379", True, True, {3}),)))
    assert found.cause == "settings-wrong"
    assert found.next_command.startswith("sudo backstay recover --join")


def test_a_program_that_the_image_lacks_is_named(tmp_path: Path) -> None:
    """Unit and log of https://github.com/IshentRas/cookbook-openshift3/issues/276."""
    of = host(
        tmp_path,
        unit="[Service]\nExecStart=/usr/bin/docker run --entrypoint=/usr/bin/etcd -v /data:/data etcd:v3.5.9 --data-dir=/data\n",
    )
    last = 'docker: Error response from daemon: OCI runtime create failed: exec: "/usr/bin/etcd": stat /usr/bin/etcd: no such file'
    found = said(replace(of, log=log_of("journalctl -u etcd", (last,))))
    assert found.cause == "settings-wrong"
    assert 'exec: "/usr/bin/etcd"' in found.sentence


@pytest.mark.parametrize("address", ["127.0.0.1", "27.0.0.1"])
def test_a_broken_localhost_is_named(address: str, tmp_path: Path) -> None:
    """Of https://github.com/kubernetes/kubernetes/issues/5128 and https://github.com/etcd-io/etcd/issues/3874."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/hosts").write_text(f"{address} localhost\n")
    of = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd\n")
    last = f"discovery failed: listen tcp {address}:2380: bind: cannot assign requested address"
    words = log_of("journalctl -u etcd", (last,))
    found = said(replace(of, addresses=frozenset({"10.0.0.1"}), log=words))
    assert found.cause == "settings-wrong"
    assert (address in found.sentence, found.next_command) == (True, "ip -brief address")


def test_an_etcd_that_somebody_has_started_by_hand_is_found(tmp_path: Path) -> None:
    process = Process(
        7, "etcd", ("etcd", "--name=a", "--listen-client-urls=http://127.0.0.1:5879"), 0, variables={"PWD": "/srv"}
    )
    started = Mock(root=tmp_path, path=LocalHost(tmp_path).path, processes=lambda: (process,))
    (found,) = machine.started_by_hand(started)
    assert (found.process, found.endpoint, found.data_dir) == (7, "http://127.0.0.1:5879", Path("/srv/a.etcd"))
    (tmp_path / "proc/7/root").mkdir(parents=True)  # as in a container, for example of kind
    assert machine.started_by_hand(started) == []


def test_the_only_data_is_copied_out_of_a_container_that_no_longer_starts(tmp_path: Path) -> None:
    """A person will replace the container, which deletes the data in it. Its variables may have a password."""
    settings = {
        "Name": "/etcd",
        "Path": "etcd",
        "Args": ["--data-dir=/data"],
        "Config": {"Image": "etcd:v3.5.9", "Env": ["ETCD_ROOT_PASSWORD=hunter2"]},
        "State": {"Error": 'exec: "etcd": permission denied'},
    }
    of = host(tmp_path, container=json.dumps(settings))
    docker = tmp_path / "usr/bin/docker"
    docker.parent.mkdir(parents=True)
    docker.write_text('#!/bin/sh\nmkdir "$4" && echo "$@" > "$4/called"\n')
    docker.chmod(0o755)
    first = said(of)
    (copy,) = first.repair.steps
    copy.apply(Machine(LocalHost(tmp_path), LocalDisk(), SystemClock(), None, lambda _: None))
    assert (tmp_path / "var/lib/etcd-data/called").read_text().startswith("cp --archive etcd:/data ")
    assert "the data is stored inside the container" in said(of).decision
    assert "hunter2" not in f"{first} {said(of)}"


def test_a_repair_lets_no_etcd_create_an_empty_cluster_in_place_of_its_lost_data(tmp_path: Path) -> None:
    of = host(tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --quota-backend-bytes=8G\n")
    repaired(replace(of, backups=FACTS.backups))
    assert discover(tmp_path).chosen.flags["initial-cluster-state"] == "existing"


def test_the_diff_of_a_repair_shows_no_password(tmp_path: Path) -> None:
    run = "docker run -e ETCD_ROOT_PASSWORD=hunter2 -v /d:/default.etcd etcd:v3.6.1 etcd --quota-backend-bytes=8G"
    diff = repaired(host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/{run}\n")).repair.diff
    assert ("8589934592" in diff, "hunter2" in diff) == (True, False)


def test_values_are_read_as_etcd_reads_them(tmp_path: Path) -> None:
    facts = host(
        tmp_path, unit="[Service]\nExecStart=/usr/bin/etcd --quota-backend-bytes=0x80000000 --force-new-cluster=0\n"
    )
    assert facts.installation is not None
    assert list(mistakes(facts.installation, frozenset())) == []
    assert "force-new-cluster" not in [finding.code for finding in said(facts).findings]


@pytest.mark.parametrize(
    ("flag", "line", "is_refused"),
    [
        ("--snapshot-cout=5", "flag provided but not defined: -snapshot-cout", True),
        ("--snapshot-count=5", "flag provided but not defined: -snapshot-cout", False),
        ("--max-wals=many", 'invalid value "many" for flag -max-wals: parse error', True),
        ("--max-wals=5", 'invalid value "many" for flag -max-wals: parse error', False),
        ("--enable-pprof=yes", 'invalid boolean value "yes" for -enable-pprof: parse error', True),
    ],
)
def test_a_refusal_in_the_log_counts_only_while_etcd_gets_that_flag(
    flag: str, line: str, is_refused: bool, tmp_path: Path
) -> None:
    etcd = host(tmp_path, unit=f"[Service]\nExecStart=/usr/bin/etcd {flag}\n").installation
    assert bool(refusal_in_log(etcd, [line])) is is_refused
