"""A simulated three-replica StatefulSet with the default values of the Bitnami etcd chart. Each etcd is launched by a
startup script.

A mock script is used unless BACKSTAY_BITNAMI points to a checkout of bitnami/containers, or BACKSTAY_MILVUS_ETCD to a
checkout of milvus-io/bitnami-docker-etcd. Each container has a separate file system and PID namespace, because these
scripts kill every etcd process that they can see.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from backstay.etcd.connection_options import Credentials
from tests.support.harness import peers
from tests.support.hosts.simulated_statefulset import SimulatedStatefulSet, variables_of

PASSWORD = "of-the-chart"
_DOMAIN = "etcd-headless.shop.svc.cluster.local"
_HOME = "/opt/bitnami/etcd"
_SCRIPTS = "/opt/bitnami/scripts"
_UNSHARE = (shutil.which("unshare") or "unshare", "--map-root-user", "--mount")
_HOSTS_BYTES = 1024

_CONTAINER = f"""
root=$1 programs=$2; shift 2
for directory in usr etc dev; do mount --rbind /$directory "$root/$directory"; done
mount -t proc proc "$root/proc"
mount --bind "$root/../hosts" "$root/etc/hosts"
mount --bind "$programs" "$root{_HOME}/real"
exec unshare --map-user=1001 --map-group=0 --root="$root" --wd={_HOME} "$@"
"""
_PROGRAM = f"""#!/bin/bash
# All pods share this machine's network, so each has addresses of its own in the place of 127.0.0.1 and 0.0.0.0.
[ "${{0##*/}}" = etcdctl ] && [[ $* != *--endpoints* ]] && set -- --endpoints=127.0.0.1:2379 "$@"
# The etcd in the older images lists its members without a login. The releases of our tests do not.
[[ $* == *"member list" && $* != *--user* && $MEMBER_LIST_USER ]] && export ETCDCTL_USER=$MEMBER_LIST_USER
export ETCD_LISTEN_CLIENT_URLS=${{ETCD_LISTEN_CLIENT_URLS//127.0.0.1:/$OWN_LOOPBACK:}}
ETCD_LISTEN_CLIENT_URLS=${{ETCD_LISTEN_CLIENT_URLS//0.0.0.0/$OWN_ADDRESS}}
export ETCD_LISTEN_PEER_URLS=${{ETCD_LISTEN_PEER_URLS//0.0.0.0/$OWN_ADDRESS}}
exec -a "${{0##*/}}" "{_HOME}/real/${{0##*/}}" "${{@//127.0.0.1:/$OWN_LOOPBACK:}}"
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Variant:
    """A variant of the container image. Its files are read from the directory `folder` of a Git checkout. If `commit`
    is set, they are read from that commit instead of the working tree.
    """

    name: str
    etcd: str
    folder: str
    commit: str = ""
    variable: str = "BACKSTAY_BITNAMI"
    has_password: bool = True
    has_hook: bool = False

    @property
    def checkout(self) -> str:
        return os.environ.get(self.variable, "")

    def __str__(self) -> str:
        return f"{self.name}-{'original' if self.checkout else 'stand-in'}"


CHART_10 = Variant(
    name="chart-10",
    etcd="3.5.35",
    folder="bitnami/etcd/3.5/debian-12",
    commit="ce4995c82753b07e3f04fa3d0d1fe31135bacebd",
    has_hook=True,
)
CHARTS_11_12 = Variant(
    name="charts-11-12",
    etcd="3.6.16",
    folder="bitnami/etcd/3.5/debian-12",
    commit="b7f1ee57b5a8a119a98170c7256d92dc12146e67",
)
NEWEST = Variant(name="newest", etcd="3.7.3", folder="bitnami/etcd/3.7/debian-12")
MILVUS = Variant(
    name="milvus",
    etcd="3.5.35",
    folder="3.5/debian-12",
    variable="BACKSTAY_MILVUS_ETCD",
    has_password=False,
    has_hook=True,
)


class BitnamiChart(SimulatedStatefulSet):
    """A simulated deployment of the Bitnami etcd chart. Containers and Jobs resolve pod names through a hosts file
    instead of cluster DNS.
    """

    def __init__(self, place: Path, variant: Variant) -> None:
        super().__init__(place, peers.peer(variant.etcd))
        self.variant = variant
        self._address = self._network.removeprefix("http://")
        own = f"http://$(MY_POD_NAME).{_DOMAIN}"
        variables = {
            "MY_POD_NAME": "etcd-$(INDEX)",
            "MY_STS_NAME": "etcd",
            "ETCD_ON_K8S": "yes",
            "ETCD_START_FROM_SNAPSHOT": "no",
            "ETCD_DISASTER_RECOVERY": "no",
            "ETCD_NAME": "$(MY_POD_NAME)",
            "ETCD_DATA_DIR": "/bitnami/etcd/data",
            "ALLOW_NONE_AUTHENTICATION": "no" if variant.has_password else "yes",
            "ETCD_ADVERTISE_CLIENT_URLS": f"{own}:23790,http://etcd.shop.svc.cluster.local:23790",
            "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:23790",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"{own}:23800",
            "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:23800",
            "ETCD_INITIAL_CLUSTER_TOKEN": "etcd-cluster-k8s",
            "ETCD_INITIAL_CLUSTER": ",".join(f"etcd-{n}=http://etcd-{n}.{_DOMAIN}:23800" for n in range(self.size)),
            "ETCD_CLUSTER_DOMAIN": _DOMAIN,
        }
        if variant.has_hook:
            variables["ETCD_INITIAL_CLUSTER_STATE"] = "new"
            self.container["lifecycle"] = {"preStop": {"exec": {"command": [f"{_SCRIPTS}/etcd/prestop.sh"]}}}
        if variant.has_password:
            self.credentials = Credentials(user="root", password=PASSWORD)
            variables["ETCD_BCRYPT_COST"] = "4"  # The default bcrypt cost stalls each login on a busy machine.
            variables["ETCD_AUTH_TOKEN"] = f"jwt,priv-key={_HOME}/token.pem,sign-method=RS256,ttl=10m"
            if variant.has_hook:
                variables["ETCD_ROOT_PASSWORD"] = PASSWORD
            else:
                variables["ETCD_ROOT_PASSWORD_FILE"] = f"{_HOME}/password"
        # The startup script needs `ETCDCTL_USER` to restart pod 0, but the chart does not set this variable by default.
        if variant is NEWEST:
            variables["ETCDCTL_USER"] = f"root:{PASSWORD}"
        self.container["env"][1:] = [{"name": name, "value": value} for name, value in variables.items()]
        self.container["volumeMounts"] = [{"name": "data", "mountPath": "/bitnami/etcd"}]
        self.spec["serviceName"] = "etcd-headless"
        self.job_variables = {"WRAPPER": str(place / "with-hosts")}
        self._write_files()

    @contextlib.contextmanager
    def restarted(self) -> Iterator[None]:
        """Delete the pods and keep them down during the block. Unlike `crashed`, this runs their preStop hooks."""
        with self._lock:
            for name in list(self.pods):
                self._delete(name)
            yield

    def serves_for_good(self, index: int) -> bool:
        """Check whether the pod's startup script has finished and replaced itself with etcd."""
        process = self._processes.get(f"etcd-{index}")
        with contextlib.suppress(OSError):
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split() if process else []
            return any(Path(f"/proc/{child}/comm").read_text() == "etcd\n" for child in children)
        return False

    def _write_files(self) -> None:
        (self.place / "hosts").touch()
        self._write_hosts()
        inner = f'{shutil.which("mount")} --bind {self.place}/hosts /etc/hosts && exec "$@"'
        _write_program(
            self.place / "with-hosts", f"#!/bin/sh\nexec {' '.join(_UNSHARE)} /bin/sh -c '{inner}' - \"$@\"\n"
        )
        token_key = rsa.generate_private_key(65537, 2048).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
        image = self._image_folder()
        for index in range(self.size):
            root = self.place / f"etcd-{index}"
            for directory in ("/usr", "/etc", "/dev", "/proc", "/tmp", _SCRIPTS):
                Path(f"{root}{directory}").mkdir(parents=True)
            for directory in ("bin", "real", "conf", "conf.default"):
                Path(f"{root}{_HOME}/{directory}").mkdir(parents=True)
            for link in ("bin", "sbin", "lib", "lib64"):
                (root / link).symlink_to(f"usr/{link}")
            for program in ("etcd", "etcdctl"):
                _write_program(Path(f"{root}{_HOME}/bin/{program}"), _PROGRAM)
            Path(f"{root}{_HOME}/token.pem").write_bytes(token_key)
            Path(f"{root}{_HOME}/password").write_text(PASSWORD)
            if image is None:
                shutil.copy(Path(__file__).with_name("bitnami_stand_in.sh"), f"{root}{_SCRIPTS}")
            for layer in ("prebuildfs", "rootfs") if image else ():
                shutil.copytree(f"{image}/{layer}{_SCRIPTS}", f"{root}{_SCRIPTS}", dirs_exist_ok=True)

    def _image_folder(self) -> Path | None:
        variant = self.variant
        if not variant.checkout:
            return None
        if not variant.commit:
            return Path(variant.checkout, variant.folder)
        archive = subprocess.check_output(["git", "-C", variant.checkout, "archive", variant.commit, variant.folder])
        subprocess.run(["tar", "-x", "-C", self.place], input=archive, check=True)
        return self.place / variant.folder

    def _write_hosts(self) -> None:
        """Update the hosts file in a single fixed-size write, because other processes read it concurrently."""
        lines = [f"{self._address}{index} etcd-{index}.{_DOMAIN}" for index in range(self.size)]
        lines += [f"{self._address}{name[-1]} {_DOMAIN}" for name in self.pods]
        lines += [f"{self._address}0 etcd.shop.svc.cluster.local", "127.0.0.1 localhost"]
        with (self.place / "hosts").open("r+") as file:
            file.write("\n".join(lines).ljust(_HOSTS_BYTES, "\n"))

    def _reconcile(self) -> None:
        super()._reconcile()
        with self._lock:
            self._write_hosts()

    def _start(self, index: int, variables: dict[str, str], log: IO[bytes]) -> subprocess.Popen[bytes]:
        original = (f"{_SCRIPTS}/etcd/entrypoint.sh", f"{_SCRIPTS}/etcd/run.sh")
        return self._run_in_container(index, variables, original, "start", log)

    def _stop(self, name: str) -> None:
        if self.variant.has_hook and name in self._processes and self._processes[name].poll() is None:
            index, original = int(name[-1]), ("bash", f"{_SCRIPTS}/etcd/prestop.sh")
            with (self.place / f"{name}.log").open("ab") as log:
                self._run_in_container(index, variables_of(self.container, str(index)), original, "stop", log).wait()
        self._kill(name)

    def _run_in_container(
        self, index: int, variables: dict[str, str], original: tuple[str, ...], action: str, log: IO[bytes]
    ) -> subprocess.Popen[bytes]:
        command = original if self.variant.checkout else (f"{_SCRIPTS}/bitnami_stand_in.sh", self.variant.name, action)
        of_image = {
            "PATH": f"{_HOME}/bin:/usr/bin:/usr/sbin",
            "BITNAMI_APP_NAME": "etcd",
            "MEMBER_LIST_USER": f"root:{PASSWORD}" if self.variant in (CHART_10, CHARTS_11_12) else "",
            "OWN_ADDRESS": f"{self._address}{index}",
            "OWN_LOOPBACK": f"{self._address}0{index}",
        }
        places = (self.place / f"etcd-{index}", self._peer.etcd.parent)
        return subprocess.Popen(
            [*_UNSHARE, "--pid", "--fork", "--kill-child", "sh", "-ec", _CONTAINER, "-", *places, *command],
            env=variables | of_image,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )


def _write_program(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)
