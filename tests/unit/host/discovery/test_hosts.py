"""Hosts as distributions, packages and people leave them: what decides how etcd runs is read wherever it lies."""

import json
import os
from pathlib import Path

import pytest

from backstay.host.discovery import InstallationKind, discover
from tests.support.hosts import distribution_hosts
from tests.support.hosts.discovery_host import MANIFEST, MANIFEST_PATH, UNIT, Host

K3S = "var/lib/rancher/k3s/server"
OPENSHIFT_POD = """\
kind: Pod
apiVersion: v1
metadata: {name: etcd-master-0, namespace: openshift-etcd}
spec:
  containers:
  - {name: etcdctl, command: [/bin/bash, -c, "trap TERM INT; sleep infinity & wait"]}
  - name: etcd
    command:
    - /bin/sh
    - -c
    - |
      # this isn't balanced
      etcdctl member list || true
      ETCD_INITIAL_CLUSTER=$(find-members \\
        --data-dir=/elsewhere)
      export ETCD_NAME=${NODE_master_0_ETCD_NAME}
      exec nice -n -19 etcd \\
        --cert-file=/etc/kubernetes/static-pod-certs/serving.crt \\
        --key-file=/etc/kubernetes/static-pod-certs/serving.key \\
        --client-cert-auth=true \\
        --advertise-client-urls=https://${NODE_master_0_IP}:2379 \\
        --listen-client-urls=https://0.0.0.0:2379 || mv /a /b
    env:
    - {name: ETCD_DATA_DIR, value: /var/lib/etcd}
    - {name: NODE_master_0_IP, value: 10.4.0.1}
    - {name: ETCDCTL_CERT, value: /etc/kubernetes/static-pod-certs/peer.crt}
    - {name: ETCDCTL_KEY, value: /etc/kubernetes/static-pod-certs/peer.key}
    volumeMounts:
    - {mountPath: /var/lib/etcd/, name: data-dir}
    - {mountPath: /etc/kubernetes/static-pod-certs, name: cert-dir}
  - {name: etcd-metrics, command: [/bin/sh, -c, "exec etcd grpc-proxy start --listen-addr 127.0.0.1:9977"]}
  volumes:
  - {name: data-dir, hostPath: {path: /var/lib/etcd}}
  - {name: cert-dir, hostPath: {path: /etc/kubernetes/static-pod-resources/etcd-certs}}
"""


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def unit(*flags: str, more: str = "") -> str:
    return f"[Service]\n{more}ExecStart=/usr/bin/etcd {' '.join(flags)}\n"


def test_drop_ins_of_all_directories_count_by_name_and_those_of_etc_before_others(host: Host) -> None:
    host.write(
        {
            "usr/lib/systemd/system/etcd.service": unit(
                "--data-dir=/packaged", "--listen-client-urls=http://127.0.0.1:1"
            ),
            "usr/lib/systemd/system/etcd.service.d/50-a.conf": unit("--data-dir=/shadowed", more="ExecStart=\n"),
            "etc/systemd/system/etcd.service.d/50-a.conf": "[Service]\nEnvironment=ETCD_NAME=first\n",
            "run/systemd/system/etcd.service.d/60-b.conf": "[Service]\nEnvironment=ETCD_NAME=second\n",
            "usr/local/lib/systemd/system/etcd.service.d/40-c.conf": unit("--data-dir=/data/etcd", more="ExecStart=\n"),
        }
    )
    chosen = host.chosen()
    assert (chosen.name, chosen.data_dir) == ("second", host.root / "data/etcd")


def test_the_unit_of_etc_hides_the_packaged_one_and_a_masked_one_hides_both(host: Host) -> None:
    host.write({"usr/local/lib/systemd/system/etcd.service": unit("--data-dir=/local")})
    assert host.chosen().data_dir == host.root / "local"
    host.write({UNIT: unit("--data-dir=/etc-wins")})
    assert host.chosen().data_dir == host.root / "etc-wins"
    (host.root / UNIT).unlink()
    (host.root / UNIT).symlink_to(os.devnull)
    assert host.find().chosen is None


@pytest.mark.parametrize(
    ("lines", "flags", "data_dir"),
    [
        ("WorkingDirectory=/srv/etcd\n", ("--name=one",), "srv/etcd/one.etcd"),
        ("WorkingDirectory=-/srv/etcd\n", ("--data-dir", "data"), "srv/etcd/data"),
        ("", ("--name=one",), "one.etcd"),
        ("WorkingDirectory=/srv/etcd\n", ("--data-dir=/data",), "data"),
    ],
)
def test_relative_directories_are_below_the_working_directory(
    host: Host, lines: str, flags: tuple[str, ...], data_dir: str
) -> None:
    host.write({UNIT: unit(*flags, more=lines)})
    assert host.chosen().data_dir == host.root / data_dir


def test_a_unit_is_recognized_by_its_program_and_not_by_its_text(host: Host) -> None:
    host.write(
        {
            "etc/systemd/system/etcd-backup.service": "[Service]\nExecStart=/usr/bin/etcdctl snapshot save --name etcd\n",
            "etc/systemd/system/etcd3.service": unit("--data-dir=/three"),
            "etc/systemd/system/etcd@.service": unit("--name=%i --data-dir=/srv/%i"),
            "etc/systemd/system/multi-user.target.wants/etcd@main.service": "",
        }
    )
    found = host.find()
    assert [each.unit for each in found.found] == ["etcd3.service", "etcd@main.service"]
    assert found.found[1].data_dir == host.root / "srv/main"
    assert found.findings == ()


@pytest.mark.parametrize(
    ("command", "units"),
    [
        ("/usr/bin/backstay serve --data-dir=/srv/store", ["etcd-store.service"]),
        ("/usr/bin/python3 -m backstay serve --data-dir /srv/store", ["etcd-store.service"]),
        ("/usr/bin/backstay serve --from /backup/etcd.db", []),
        ("/usr/bin/backstay run --cluster serve", []),
    ],
)
def test_backstay_serve_is_an_etcd_unless_it_serves_a_backup(host: Host, command: str, units: list[str]) -> None:
    host.write({"etc/systemd/system/etcd-store.service": f"[Service]\nExecStart={command}\n"})
    found = host.find().found
    assert [(each.unit, each.data_dir) for each in found] == [(name, host.root / "srv/store") for name in units]


@pytest.mark.parametrize(
    "command",
    [
        "/usr/bin/docker run --rm --name etcd -v /srv/etcd:/data:Z quay.io/coreos/etcd:v3.6.1 etcd --data-dir=/data/one",
        "/usr/bin/podman run -e ETCD_DATA_DIR=/data/one --mount=type=bind,src=/srv/etcd,dst=/data quay.io/coreos/etcd",
        "/usr/bin/podman run --name etcd --volume /srv:/d registry.k8s.io/etcd:3.6.1-0 /usr/local/bin/etcd --data-dir /d/etcd/one",
    ],
)
def test_the_volumes_of_a_container_say_where_its_data_is_on_the_host(host: Host, command: str) -> None:
    chosen = host.write({UNIT: f"[Service]\nExecStart={command}\n"}).chosen()
    assert (chosen.data_dir, chosen.unmounted) == (host.root / "srv/etcd/one", ())


def test_the_environment_file_of_a_container_is_read(host: Host) -> None:
    """kubespray's unit runs etcd with `docker run --env-file`."""
    command = "/usr/bin/docker run --env-file=/etc/etcd.env -v /srv/etcd:/etcd:rw --name=e quay.io/coreos/etcd:v3 /usr/bin/etcd"
    host.write(
        {UNIT: f"[Service]\nExecStart={command}\n", "etc/etcd.env": "ETCD_DATA_DIR=/etcd/one\nETCD_NAME=etcd1\n"}
    )
    chosen = host.chosen()
    assert (chosen.data_dir, chosen.name, chosen.unmounted) == (host.root / "srv/etcd/one", "etcd1", ())


def test_a_container_without_a_volume_keeps_its_data_to_itself(host: Host) -> None:
    command = "docker run -v certs:/certs etcd:3 etcd --data-dir=/data --cert-file=/certs/a --key-file=/certs/b"
    chosen = host.write({UNIT: f"[Service]\nExecStart=/usr/bin/{command}\n"}).chosen()
    assert chosen.unmounted == ("data-dir",)
    assert chosen.paths["cert-file"] == host.root / "var/lib/docker/volumes/certs/_data/a"


def test_the_etcd_settings_of_k0s_and_the_snap_are_known(host: Host) -> None:
    k0s = "[Service]\nExecStart=/usr/local/bin/k0s controller --data-dir=/srv/k0s\n"
    host.write({"etc/systemd/system/k0scontroller.service": k0s})
    assert host.find().chosen is None, "it may keep its objects in SQLite"
    chosen = host.directory("srv/k0s/etcd").chosen()
    assert (chosen.unit, chosen.data_dir) == ("k0scontroller.service", host.root / "srv/k0s/etcd")
    snap = {"etc/systemd/system/snap.etcd.etcd.service": "[Service]\nExecStart=/usr/bin/snap run etcd\n"}
    host.write({**snap, "var/snap/etcd/common/etcd.conf.yml": "data-dir: /var/snap/etcd/current\n"})
    assert [each.data_dir for each in host.find().found[:1]] == [host.root / "var/snap/etcd/current"]


@pytest.mark.parametrize(
    ("files", "data_dir"),
    [
        ({}, "var/lib/k0s"),
        ({"etc/init.d/k0scontroller": "command_args=\"'controller' '--data-dir=/srv/k0s' \"\n"}, "srv/k0s"),
        (
            {
                "run/k0s/etcd.pid": "71\n",
                "proc/71/stat": "71 (etcd) S 70 71",
                "proc/70/cmdline": "k0s\0controller\0--data-dir\0/srv/k0s\0",
            },
            "srv/k0s",
        ),
    ],
    ids=["stopped", "OpenRC", "by hand"],
)
def test_k0s_is_found_without_a_systemd_unit(files: dict[str, str], data_dir: str, host: Host) -> None:
    host.write(files)
    chosen = host.directory(f"{data_dir}/etcd").chosen()
    assert (chosen.endpoint, chosen.data_dir) == ("https://127.0.0.1:2379", host.root / data_dir / "etcd")
    assert host.find().k0s is not None


def test_k0s_gives_etcd_the_extra_flags_of_its_configuration_also_after_the_loss_of_the_data(host: Host) -> None:
    unit = {"etc/systemd/system/k0scontroller.service": "[Service]\nExecStart=/usr/local/bin/k0s controller\n"}
    settings = {"etc/k0s/k0s.yaml": "spec: {storage: {etcd: {extraArgs: {name: first}}}}"}
    assert host.write({**unit, **settings, "var/lib/k0s/pki/etcd/ca.crt": "ca"}).chosen().name == "first"


def test_the_name_that_the_shell_of_openshift_exports_is_the_name_of_the_member(tmp_path: Path) -> None:
    chosen = discover(distribution_hosts.openshift().write(tmp_path)).chosen
    assert chosen is not None
    assert chosen.name == "cp2"


def test_microk8s_has_dqlite_unless_its_api_server_uses_an_etcd(tmp_path: Path) -> None:
    socket = '"unix://${SNAP_DATA}/var/kubernetes/backend/kine.sock:12379"'
    found = discover(distribution_hosts.microk8s(socket).write(tmp_path))
    assert (found.has_dqlite, found.chosen) == (True, None)
    assert "dqlite" in found.reasons[0]
    found = discover(distribution_hosts.microk8s().write(tmp_path))
    assert found.chosen is not None
    assert (found.has_dqlite, found.chosen.endpoint) == (False, "https://127.0.0.1:12379")
    assert found.chosen.data_dir == tmp_path / "var/snap/microk8s/common/var/run/etcd"


def test_environment_files_by_a_pattern_are_read(host: Host) -> None:
    host.write(
        {
            UNIT: unit("$OPTIONS", more="EnvironmentFile=-/etc/etcd.d/*.env\n"),
            "etc/etcd.d/1.env": "OPTIONS=--data-dir=/one --name=a\n",
            "etc/etcd.d/2.env": "ETCD_QUOTA_BACKEND_BYTES=5\n",
        }
    )
    chosen = host.chosen()
    assert (chosen.name, chosen.data_dir, chosen.flags["quota-backend-bytes"]) == ("a", host.root / "one", "5")


@pytest.mark.parametrize(
    "files",
    [
        {"var/lib/kubelet/config.yaml": "kind: KubeletConfiguration\nstaticPodPath: /etc/kubelet.d/\n"},
        {"usr/lib/systemd/system/kubelet.service": "[Service]\nExecStart=/usr/bin/kubelet $ARGS\n",
         "etc/systemd/system/kubelet.service.d/10.conf": "[Service]\nEnvironment=ARGS=--pod-manifest-path=/etc/kubelet.d\n"},
        {"etc/systemd/system/kubelet.service": "[Service]\nExecStart=/usr/bin/kubelet --config /opt/kubelet.yaml\n",
         "opt/kubelet.yaml": "staticPodPath: /etc/kubelet.d\n",
         "var/lib/kubelet/config.yaml": "staticPodPath: /etc/kubernetes/manifests\n"},
    ],
)  # fmt: skip
def test_the_kubelet_says_where_manifests_lie(host: Host, files: dict[str, str]) -> None:
    host.write({"etc/kubelet.d/etcd.yaml": MANIFEST, **files})
    assert host.chosen().manifest == host.root / "etc/kubelet.d/etcd.yaml"


def test_every_file_that_the_kubelet_runs_is_listed_and_the_usual_name_is_chosen(host: Host) -> None:
    folder = "etc/kubernetes/manifests"
    host.kubeadm().write(
        {
            f"{folder}/a-copy.yaml": MANIFEST.replace("path: /var/lib/etcd,", "path: /var/lib/old,"),
            f"{folder}/etcd.yaml.backup": MANIFEST,
            f"{folder}/etcd.yaml~": MANIFEST,
            f"{folder}/.etcd.yaml.swp": MANIFEST,
            f"{folder}/notes.txt": "do not touch: [",
        }
    )
    host.directory(f"{folder}/old").write({f"{folder}/old/etcd.yaml": MANIFEST})
    found = host.find()
    names = [each.path.name for each in found.pods_running("etcd")]
    assert names == ["etcd.yaml", "a-copy.yaml", "etcd.yaml.backup", "etcd.yaml~"]
    assert found.chosen is not None
    assert found.chosen.manifest == host.root / MANIFEST_PATH
    assert [each.data_dir for each in found.found] == [host.root / "var/lib/etcd", host.root / "var/lib/old"]
    assert found.findings == ()


def test_a_directory_that_is_not_mounted_is_the_containers_alone(host: Host) -> None:
    wrong = MANIFEST.replace("--data-dir=/var/lib/etcd", "--data-dir=/var/lib/etcd-restored")
    assert host.kubeadm(wrong).chosen().unmounted == ("data-dir",)
    empty = MANIFEST.replace("hostPath: {path: /var/lib/etcd, type: DirectoryOrCreate}", "emptyDir: {}")
    assert host.write({MANIFEST_PATH: empty}).chosen().unmounted == ("data-dir",)


def test_a_log_of_its_own_is_found_where_the_host_has_it(host: Host) -> None:
    manifest = MANIFEST.replace("- --name=one", "- --name=one\n    - --wal-dir=/wal/log").replace(
        "    volumeMounts:\n", "    volumeMounts:\n    - {mountPath: /wal, name: wal, subPath: one}\n"
    )
    manifest += "  - {name: wal, hostPath: {path: /fast}}\n"
    found = host.kubeadm(manifest).find()
    assert found.chosen is not None
    assert found.chosen.wal_dir == host.root / "fast/one/log"
    assert "WAL in" in found.reasons[0]


def test_k3s_with_its_default_database_has_no_etcd(host: Host) -> None:
    host.write(None, f"{K3S}/tls/etcd/server-ca.crt", f"{K3S}/db/state.db")
    found = host.find()
    assert found.chosen is None
    assert found.server is not None
    assert (found.server.datastore, found.server.database) == ("SQLite", host.root / K3S / "db/state.db")
    assert found.reasons == ("k3s stores its objects in SQLite, so there is no etcd on this host",)


@pytest.mark.parametrize(
    ("files", "datastore"),
    [
        ({"etc/rancher/k3s/config.yaml": "datastore-endpoint: mysql://u:p@tcp(db:3306)/k3s\n"}, "MySQL"),
        ({"etc/systemd/system/k3s.service": "[Service]\nEnvironmentFile=-/etc/k3s.env\nExecStart=/usr/local/bin/k3s server\n",
          "etc/k3s.env": "K3S_DATASTORE_ENDPOINT='postgres://u@db/k3s'\n"}, "PostgreSQL"),
        ({"etc/rancher/k3s/config.yaml.d/1.yaml": "disable-etcd: true\n"}, "etcd on other servers"),
    ],
)  # fmt: skip
def test_k3s_with_its_objects_elsewhere_has_no_etcd(host: Host, files: dict[str, str], datastore: str) -> None:
    found = host.write(files, f"{K3S}/tls/etcd/server-ca.crt").find()
    assert found.chosen is None
    assert found.server is not None
    assert found.server.datastore == datastore


def test_k3s_on_an_etcd_elsewhere_names_it(host: Host) -> None:
    host.write(
        {"etc/rancher/k3s/config.yaml": "datastore-endpoint: https://10.0.0.5:2379,https://10.0.0.6:2379\n"},
        f"{K3S}/token",
    )
    chosen = host.chosen()
    assert (chosen.kind, chosen.endpoint) == (InstallationKind.EXTERNAL, "https://10.0.0.5:2379")


@pytest.mark.parametrize("name", ["k3s", "rke2"])
def test_a_data_directory_of_its_own_is_followed(host: Host, name: str) -> None:
    service = {"k3s": "k3s.service", "rke2": "rke2-server.service"}[name]
    host.write(
        {
            f"etc/rancher/{name}/config.yaml": "data-dir: /fast/kubernetes\nnode-label:\n- a=b\n",
            f"usr/local/lib/systemd/system/{service}": f"[Service]\nExecStart=/usr/local/bin/{name} server\n",
            f"etc/systemd/system/{name}-agent.service": f"[Service]\nExecStart=/usr/local/bin/{name} agent\n",
        }
    )
    found = host.directory("fast/kubernetes/server/db/etcd").find()
    assert found.chosen is not None
    assert found.chosen.data_dir == host.root / "fast/kubernetes/server/db/etcd"
    assert found.chosen.unit == service
    assert found.server is not None
    assert found.server.snapshots == host.root / "fast/kubernetes/server/db/snapshots"


def test_a_mistake_in_the_settings_of_k3s_is_a_finding(host: Host) -> None:
    path = "etc/rancher/k3s/config.yaml"
    found = host.write({path: "cluster-init: true\n\tdata-dir: /fast\n"}, f"{K3S}/token").find()
    [finding] = found.findings
    assert (finding.code, finding.subject) == ("installation-unreadable", str(host.root / path))
    assert finding.evidence.startswith("line 2: ")


@pytest.mark.parametrize("text", ["", "# nothing yet\n"])
def test_empty_settings_of_k3s_are_no_mistake(host: Host, text: str) -> None:
    assert host.write({"etc/rancher/k3s/config.yaml": text}, f"{K3S}/token").find().findings == ()


def test_a_unit_in_utf16_is_a_finding_that_names_the_encoding(host: Host) -> None:
    (host.write({}, UNIT).root / UNIT).write_text("[Service]\nExecStart=/usr/bin/etcd\n", encoding="utf-16")
    [finding] = host.find().findings
    assert finding.code == "installation-unreadable"
    assert "save the file as UTF-8" in finding.evidence


def test_an_agent_of_k3s_is_no_server(host: Host) -> None:
    found = host.directory("var/lib/rancher/k3s/agent").find()
    assert (found.chosen, found.server) == (None, None)


def test_openshifts_etcd_is_found_behind_its_shell(host: Host) -> None:
    certificates = "etc/kubernetes/static-pod-resources/etcd-certs"
    host.write(
        {"etc/kubernetes/manifests/etcd-pod.yaml": OPENSHIFT_POD},
        *(f"{certificates}/{name}" for name in ("serving.crt", "serving.key", "peer.crt", "peer.key")),
    )
    chosen = host.directory("var/lib/etcd").chosen()
    assert chosen.kind is InstallationKind.OPENSHIFT
    assert chosen.client_urls == ("https://10.4.0.1:2379", "https://127.0.0.1:2379")
    assert chosen.data_dir == host.root / "var/lib/etcd"
    assert chosen.credentials.cert == host.path(f"{certificates}/peer.crt")
    assert chosen.unmounted == ()


def test_flags_in_quotes_are_read_in_a_shells_script_too(host: Host) -> None:
    script = "exec etcd '--name=a b' \"--data-dir=/srv/etcd\" 2>&1"
    container = {"name": "etcd", "command": ["/bin/sh", "-c", script]}
    host.write({"etc/kubernetes/manifests/etcd.json": json.dumps({"kind": "Pod", "spec": {"containers": [container]}})})
    assert (host.chosen().name, host.chosen().data_dir) == ("a b", host.root / "srv/etcd")
