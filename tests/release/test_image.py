"""The image is built, and the CronJob's own command runs from it: with its mounts and no others, against an etcd with mTLS.

This needs root, micromamba and Debian's packages.
"""

import json
import os
import shutil
import ssl
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import trustme
import yaml

from backstay.runtime import native
from backstay.testing import Etcd
from tests.support.harness import peers
from tests.support.harness.peers import NOT_FOUND, Peer
from tests.support.harness.sandbox import REAL_HOME
from tests.support.hosts.containers import container_command
from tests.support.hosts.kubelet import PKI, ControlPlane
from tests.support.samples import golden
from tests.support.services.alert_servers import web_hook
from tests.support.services.blob_servers import MinioServer
from tools.image.__main__ import main as build_image
from tools.image.archive import add_starters
from tools.image.facts import image_name
from tools.image.layout import unpack_layout
from tools.peers.sources import Unavailable, download_debian

CONFIGURATION = f"""
[repositories.near]
location = "file:///srv/backups"

[clusters.payments]
endpoints = ["ENDPOINT"]
cacert = "{PKI}/etcd/ca.crt"
cert = "{PKI}/apiserver-etcd-client.crt"
key = "{PKI}/apiserver-etcd-client.key"
tier = "critical"
repositories = ["near"]
"""


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict[str, Any]]:
    """The unpacked files and the config of the image of this tree."""
    place = tmp_path_factory.mktemp("image")
    if os.geteuid() != 0:
        pytest.skip(f"{NOT_FOUND}the image is run in a mount namespace, which needs root")
    try:
        (place / "try").mkdir()
        download_debian(["libuuid1"], place / "try")
    except Unavailable as problem:
        pytest.skip(f"{NOT_FOUND}{problem}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", REAL_HOME["HOME"])  # for cargo, and for what `make environment` has compiled
        assert build_image(["--output", str(place / "layout")]) == 0
    (named,) = json.loads((place / "layout/index.json").read_text("utf-8"))["manifests"]
    assert named["annotations"]["io.containerd.image.name"] == image_name(), (
        "without it, containerd cannot run the image"
    )
    return place / "root", unpack_layout(place / "layout", place / "root")


def test_nothing_that_runs_another_program_is_in_it(image: tuple[Path, dict[str, Any]]) -> None:
    root, config = image
    programs = {path.name for path in (root / "usr/bin").iterdir()}
    assert programs == {"backstay", "python3.15"}
    assert not list((root / "bin").iterdir()) if (root / "bin").exists() else True
    assert config["config"]["Entrypoint"] == ["/usr/bin/backstay"]
    assert config["config"]["User"].split(":")[0] != "0"


def test_every_library_is_there_and_every_module_is_compiled(image: tuple[Path, dict[str, Any]]) -> None:
    root, _ = image
    names = "grpc, obstore, bcrypt, pyrage, google_crc32c, yaml, rich"
    names += ", cbor2, msgspec, prometheus_client, tomlkit, urllib3"
    names += ", ssl, ctypes, lzma, bz2, zoneinfo, compression.zstd, _uuid, pyexpat, _decimal"
    program = f"import {names}, nacl.secret; from cryptography.hazmat.bindings import _rust; print(google_crc32c.implementation)"
    done = subprocess.run(["chroot", root, "/usr/bin/python3.15", "-I", "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "c\n"), done.stderr
    asked = ["chroot", root, "/usr/bin/backstay", "version", "-o", "json"]
    answer = json.loads(subprocess.run(asked, capture_output=True, check=True).stdout)
    assert answer["implementation"] == native.IMPLEMENTATION, answer
    sources = [path for path in (root / "usr/lib/python3/dist-packages/backstay").rglob("*.py")]
    assert all((path.parent / "__pycache__" / f"{path.stem}.cpython-315.pyc").exists() for path in sources)


def test_doctor_starts_on_a_full_disk_of_a_host_with_selinux(image: tuple[Path, dict[str, Any]]) -> None:
    """Python's ctypes needs executable memory. With SELinux, some builds of libffi get that from a file in /tmp."""
    root, _ = image
    script = """
        mount -t tmpfs none proc
        echo 'selinuxfs /sys/fs/selinux selinuxfs rw 0 0' >proc/mounts
        mount -t tmpfs -o size=4k none tmp
        head -c 4096 /dev/zero >tmp/filler
        chroot . /usr/bin/backstay doctor --help
    """
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", script], cwd=root, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_command_of_the_cronjob_runs_from_it(
    image: tuple[Path, dict[str, Any]], newest_peer: Peer, tmp_path: Path
) -> None:
    root, _ = image
    host = tmp_path / "host"
    with ControlPlane(host, newest_peer) as plane:
        plane.wait_ready()
        with plane.client() as client:
            client.kv.put(b"/registry/configmaps/shop/prices", b"tea 3")
        configuration = CONFIGURATION.replace("ENDPOINT", plane.endpoint)
        (tmp_path / "backstay.toml").write_text(configuration)
        (host / "srv/backups").mkdir(parents=True)
        ours(
            "init",
            host / "srv/backups",
            "--state-dir",
            host / "var/lib/backstay",
            "--new-identity",
            tmp_path / "identity",
        )
        job = list(yaml.safe_load_all(ours("deploy", "cronjob", "--config", tmp_path / "backstay.toml")))[-1]
        pod = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        report = json.loads(as_container(root, pod, host, tmp_path, "-o", "json"))
        assert report["copies"], report
        not_due = json.loads(as_container(root, pod, host, tmp_path, "-o", "json"))
        assert not not_due.get("copies"), not_due
    ours("restore", host / "srv/backups", "--to", tmp_path / "back.db", "--identity", tmp_path / "identity")
    assert "/registry/configmaps/shop/prices" in ours("keys", tmp_path / "back.db")


def test_it_alerts_and_locks_over_https_with_only_the_cas_of_its_system(
    image: tuple[Path, dict[str, Any]], etcd: Etcd, tmp_path: Path
) -> None:
    root, config = image
    authority, tls, alerts = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), list[Any]()
    authority.cert_pem.write_to_path(root / "etc/ssl/certs/ca-certificates.crt", append=True)
    certificate = authority.issue_cert("127.0.0.1")
    certificate.configure_cert(tls)
    (tmp_path / "certs").mkdir()
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "certs/public.crt")
    certificate.private_key_pem.write_to_path(tmp_path / "certs/private.key")
    (work := tmp_path / "data").mkdir()
    key = f"aws_access_key_id = {MinioServer.ACCESS_KEY}\naws_secret_access_key = {MinioServer.SECRET_KEY}\n"
    (work / "credentials").write_text(f"[default]\n{key}")  # so that the image's botocore is used
    variables = dict(entry.split("=", 1) for entry in config["config"]["Env"]) | dict(etcd.environment)
    variables |= {
        "AWS_SHARED_CREDENTIALS_FILE": "/data/credentials",
        "AWS_EC2_METADATA_DISABLED": "true",
        "BACKSTAY_STATE_DIR": "/data/state",
        "TMPDIR": "/data",
    }

    del variables["PATH"]  # the programs that start the container need the usual one

    def in_image(*words: str) -> None:
        container = {
            "command": ["backstay", *words],
            "env": [{"name": name, "value": text} for name, text in variables.items()],
            "volumeMounts": [{"name": "work", "mountPath": "/data"}],
        }
        as_container(
            root,
            {"containers": [container], "volumes": [{"name": "work", "hostPath": {"path": "/data"}}]},
            tmp_path,
            tmp_path,
        )

    with MinioServer(peers.tool("minio"), tmp_path) as minio, web_hook(alerts, tls=tls) as hook:
        minio.mc("mb", "--with-lock", "s3/locked")
        minio.mc("ilm", "rule", "add", "s3/locked", "--noncurrent-expire-days", "1")
        in_image(
            "config", "init", "/data/backstay.toml", "--to", f"s3://locked?endpoint={minio.endpoint}", "--alert", hook
        )
        assert [alert["state"] for alert in alerts] == ["test"]
        file = work / "backstay.toml"
        file.write_text(file.read_text().replace("[repositories.near]", "[repositories.near]\nlock = true"))
        in_image("backup", "near", "--config", "/data/backstay.toml")
        assert "GOVERNANCE" in minio.mc("retention", "info", "s3/locked/backstay.json")


def test_the_archive_of_the_same_files_runs_from_anywhere_with_a_shell_alone(
    image: tuple[Path, dict[str, Any]], tmp_path: Path
) -> None:
    root, _ = image
    place = tmp_path / "a directory" / "backstay-linux"
    shutil.copytree(root, place, symlinks=True)
    add_starters(place)
    programs = tmp_path / "programs"  # what the scripts need of the host, and no Python
    programs.mkdir()
    for name in ("sh", "dirname", "readlink"):
        (programs / name).symlink_to(Path(shutil.which(name) or "").resolve())
    (tmp_path / "backstay").symlink_to(place / "backstay")
    environment = {"PATH": str(programs), "HOME": str(tmp_path)}

    def typed(*words: str) -> subprocess.CompletedProcess[str]:
        command = [tmp_path / "backstay", *words]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    assert json.loads(typed("version", "-o", "json").stdout)["implementation"] == native.IMPLEMENTATION
    (tmp_path / "saved.db").write_bytes(golden.snapshot("3.6.16"))
    restored = typed("snapshot", "restore", "saved.db", "--data-dir", "restored")
    assert restored.returncode == 0, restored.stderr
    assert "Level:    coherent" in typed("snapshot", "verify", "saved.db").stdout
    # Its own child processes come through its own Python too.
    child = "import subprocess, sys; sys.exit(subprocess.run([sys.executable, '-I', '-c', 'import ssl']).returncode)"
    assert subprocess.run([place / "usr/bin/python", "-I", "-c", child], env=environment, check=False).returncode == 0


def ours(*words: str | Path) -> str:
    """One command on the host, as its administrator types it."""
    done = subprocess.run([sys.executable, "-m", "backstay", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def as_container(root: Path, pod: dict[str, Any], host: Path, place: Path, *more: str) -> str:
    """The pod's container, as the kubelet would start it; what it prints."""
    command, environment = container_command(root, pod, lambda volume: source_of(volume, host, place))
    done = subprocess.run([*command, *more], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def source_of(volume: Mapping[str, Any], host: Path, place: Path) -> Path:
    """What is mounted: the host's file, the ConfigMap's, or an empty directory."""
    if "hostPath" in volume:
        return host / volume["hostPath"]["path"].lstrip("/")
    if "configMap" in volume:
        directory = place / "configmap"
        directory.mkdir(exist_ok=True)
        (directory / "backstay.toml").write_text((place / "backstay.toml").read_text())
        return directory
    assert "emptyDir" in volume
    directory = place / "scratch"
    directory.mkdir(exist_ok=True)
    return directory
