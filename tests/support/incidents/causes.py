"""The test cases for `tests/recovery/test_doctor_causes.py`. Each is a reason why etcd fails to start or to serve
requests, with a function that injects the fault into a host.
"""

import contextlib
import shutil
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import trustme
import yaml

from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.hosts.kubelet import PKI
from tests.support.incidents.recoveries import break_database, break_log
from tests.support.incidents.refusing_etcd import KEYS, SAVED, Scene

Act = Callable[[Scene], None]
NOBODY = 65534


class Cause(NamedTuple):
    """One etcd failure scenario.

    * `breaks` injects the fault.
    * `cause` is the diagnosis that `doctor` must report.
    * `mends` is the manual fix, for cases in which `doctor` leaves the decision to the operator. If it is None, the
      test runs the command that `doctor` suggests.
    * `is_repaired` is true if the suggested command is `doctor --fix`.
    * `without_log` is true if `doctor` must also find the cause without etcd's log.
    """

    number: int
    title: str
    version: str
    breaks: Act
    cause: str
    mends: Act | None = None
    without_log: bool = True
    keys: int = KEYS
    flags: tuple[str, ...] = ()
    is_repaired: bool = False

    @property
    def needs_root(self) -> bool:
        """Whether the scenario requires root because it runs etcd as another user."""
        return self.cause == "owner-wrong"

    def __str__(self) -> str:
        return f"{self.number:02}-{self.title.replace(' ', '-')}"


def told(*flags: str, without: str = "", replace: tuple[str, str] | None = None) -> Act:
    return lambda scene: scene.tell(*scene.flags, *flags, without=without, replace=replace)


def rightly(scene: Scene) -> None:
    """Restore the original etcd manifest."""
    scene.tell(*scene.flags)


def set_twice(scene: Scene) -> None:
    place = scene.plane.manifests / "etcd.yaml"
    pod = yaml.safe_load(place.read_text())
    pod["spec"]["containers"][0]["env"] = [{"name": "ETCD_NAME", "value": "another"}]
    place.write_text(yaml.safe_dump(pod))
    variable = (
        # The mock kubelet does not set environment variables.
        f'grep -q ETCD_NAME {place} && export ETCD_NAME=another; exec "$0" "$@"'
    )
    scene.plane.kubelet._programs["etcd"][:0] = ["/bin/sh", "-c", variable]  # type: ignore[index]


def settings_with_tab(scene: Scene) -> None:
    scene.plane.path(f"{PKI}/etcd.yml").write_text("name: one\n\tdata-dir: /var/lib/etcd\n")
    scene.plane.write_manifest("etcd", ["etcd", f"--config-file={PKI}/etcd.yml"])


def run_beside(scene: Scene, program: str, *words: str) -> None:
    """Start a Python script and wait until it prints a line. Its command line contains the host root, so that `doctor`
    attributes the process to this host.
    """
    process = subprocess.Popen([sys.executable, "-c", program, f"{scene.root}/", *words], stdout=subprocess.PIPE)
    scene.strangers.append(process)
    assert process.stdout is not None
    with process.stdout as said:
        said.readline()


def listen(port: str) -> Act:
    def breaks(scene: Scene) -> None:
        number = getattr(scene.plane.ports, port)
        run_beside(
            scene,
            "import socket,sys,time; s=socket.socket(); s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); "
            "s.bind(('127.0.0.1', int(sys.argv[2]))); s.listen(); print(1, flush=True); time.sleep(999)",
            str(number),
        )

    return breaks


def end_strangers(scene: Scene) -> None:
    for each in scene.strangers:
        each.kill()
        each.wait()


def lock(scene: Scene) -> None:
    run_beside(
        scene,
        "import fcntl,sys,time; f=open(sys.argv[2],'r+b'); fcntl.flock(f, fcntl.LOCK_EX); print(1, flush=True); time.sleep(999)",
        str(scene.data / "member/snap/db"),
    )


def lose_certificate(scene: Scene) -> None:
    place = scene.plane.path(f"{PKI}/etcd/server.crt")
    place.rename(place.with_suffix(".away"))


def change_key(scene: Scene) -> None:
    place = scene.plane.path(f"{PKI}/etcd/server.key")
    shutil.copy(place, place.with_suffix(".away"))
    trustme.CA().issue_cert("other").private_key_pem.write_to_path(str(place))


def expire(scene: Scene) -> None:
    """Replace the host's certificates with expired ones.

    The API server's etcd client certificate is left valid, because the test connects with it. It is not part of the
    host's configuration, since no manifest on this host references it.
    """
    own = {path: path.read_bytes() for path in scene.plane.path(PKI).glob("apiserver-etcd-client.*")}
    scene.plane.issue_certificates(datetime.now(UTC) - timedelta(days=1))
    for path, content in own.items():
        path.write_bytes(content)


def run_as_nobody(scene: Scene) -> None:
    """Run etcd as the user `nobody`, like a manifest with `runAsUser`."""
    place = scene.plane.manifests / "etcd.yaml"
    pod = yaml.safe_load(place.read_text())
    pod["spec"]["securityContext"] = {"runAsUser": NOBODY, "runAsGroup": NOBODY}
    place.write_text(yaml.safe_dump(pod))
    scene.run_through("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")


def allow_files(scene: Scene) -> None:
    """Remove the limit on open files, as raising `LimitNOFILE=` would."""
    scene.plane.kubelet._programs["etcd"][:-1] = []  # type: ignore[index]


def own_data_by_root(scene: Scene) -> None:
    run_as_nobody(scene)
    for path in (scene.plane.path(PKI)).rglob("*"):
        shutil.chown(path, NOBODY, NOBODY)


def own_keys_by_root(scene: Scene) -> None:
    run_as_nobody(scene)
    for path in (scene.data, *scene.data.rglob("*")):
        shutil.chown(path, NOBODY, NOBODY)


def kill_early(scene: Scene) -> None:
    """Kill etcd during every startup until the fault is fixed, like a liveness probe with too short a delay."""
    killed: set[int] = set()

    def kill() -> None:
        while not scene.is_mended.wait(0.01):
            process = scene.plane.kubelet.process("etcd")
            log = scene.log.read_text() if scene.log.exists() else ""
            if process is not None and process.pid not in killed and log.count("starting an etcd server") > len(killed):
                process.kill()
                killed.add(process.pid)

    threading.Thread(target=kill, daemon=True).start()
    scene.plane.kubelet.go_on()
    scene.plane.wait_for(lambda: len(killed) > 2, "nothing ends it")


def write_v2_key(scene: Scene) -> None:
    """Write a v2 API key on etcd 3.5, keep writing until a Raft snapshot contains it, then upgrade to 3.6."""
    scene.start(0.1)
    scene.wait_serving()
    pki = scene.plane.path(PKI)
    import ssl

    context = ssl.create_default_context(cafile=str(pki / "etcd/ca.crt"))
    context.load_cert_chain(pki / "apiserver-etcd-client.crt", pki / "apiserver-etcd-client.key")
    request = urllib.request.Request(f"{scene.plane.endpoint}/v2/keys/old", data=b"value=x", method="PUT")
    request.add_header("Content-Type", "application/x-www-form-urlencoded")
    urllib.request.urlopen(request, context=context, timeout=10).close()
    with scene.plane.client() as client:
        for number in range(KEYS):
            client.kv.put(f"/registry/pods/default/{number:05}".encode(), b"y")
    scene.stop()
    scene.flags = []
    upgrade("3.6.16")(scene)


def upgrade(version: str) -> Act:
    return lambda scene: scene.use(peers.peer(version))


def upgrade_too_fast(scene: Scene) -> None:
    """Upgrade to etcd 3.7 after running 3.6 too briefly for it to write a Raft snapshot."""
    upgrade("3.6.16")(scene)
    scene.start(0.1)
    scene.wait_serving()
    scene.stop()
    scene.log.unlink()
    upgrade("3.7.3")(scene)


def put_older_database_back(scene: Scene) -> None:
    """Roll the database back to before the latest Raft snapshots, simulating a power failure on a disk that does not
    honour fsync.
    """
    database, older = scene.data / "member/snap/db", scene.root / "older.db"
    shutil.copy(database, older)
    scene.start(0.1)
    scene.wait_serving()
    with scene.plane.client() as client:
        for number in range(KEYS):
            client.kv.put(f"/registry/later/{number:05}".encode(), b"y")
    scene.stop()
    scene.log.unlink()
    shutil.copy(older, database)


def use_up_token(scene: Scene) -> None:
    """Wipe the member's data and configure it with a discovery token that a single-member cluster has already used."""
    service = EtcdProcess(scene.peer, scene.root / "discovery").start()
    assert service._process is not None
    scene.strangers.append(service._process)
    place = "/_etcd/registry/token"
    service.etcdctl("put", f"{place}/_config/size", "1")
    service.etcdctl("put", f"{place}/members/1234", f"other={scene.plane.peer_url}")
    scene.empty()
    scene.tell(
        *scene.flags,
        "--discovery-token=token",
        f"--discovery-endpoints={service.endpoint}",
        without="--initial-cluster=",
    )


def lose_log(scene: Scene) -> None:
    shutil.rmtree(scene.data / "member/wal")


def change_log_directory(scene: Scene) -> None:
    """Move the WAL, simulating a member that ran with `--wal-dir` until the flag was removed from its manifest."""
    (scene.data / "member/wal").rename(scene.data / "log")


def leave_proxy(scene: Scene) -> None:
    (scene.data / "proxy").mkdir()


def empty(*flags: str, replace: tuple[str, str] | None = None) -> Act:
    def breaks(scene: Scene) -> None:
        scene.empty()
        scene.tell(*scene.flags, *flags, replace=replace)

    return breaks


def reach_quota(scene: Scene) -> None:
    scene.tell("--quota-backend-bytes=2000000")
    scene.start(0.1)
    scene.wait_serving()
    with scene.plane.client() as client, contextlib.suppress(Exception):
        for _ in range(40):
            client.kv.put(b"/fill", b"x" * 200_000)


CAUSES = (
    Cause(1, "unknown flag", "3.5.35", told("--debug"), "settings-wrong", is_repaired=True),
    Cause(
        1,
        "experimental flag",
        "3.7.3",
        told("--experimental-compact-hash-check-enabled=true"),
        "settings-wrong",
        is_repaired=True,
    ),
    Cause(2, "bad value", "3.7.3", told("--quota-backend-bytes=8G"), "settings-wrong", is_repaired=True),
    Cause(
        3,
        "host name to listen on",
        "3.7.3",
        told(replace=("listen-client-urls=https://127.0.0.1", "listen-client-urls=https://cp1")),
        "settings-wrong",
        is_repaired=True,
    ),
    Cause(4, "set twice", "3.7.3", set_twice, "settings-wrong", is_repaired=True),
    Cause(5, "settings file", "3.7.3", settings_with_tab, "settings-wrong", rightly),
    Cause(6, "no certificate for https", "3.7.3", told(without="--cert-file"), "settings-wrong", is_repaired=True),
    Cause(7, "unknown cipher", "3.7.3", told("--cipher-suites=TLS_NONE"), "settings-wrong", is_repaired=True),
    Cause(8, "client port taken", "3.7.3", listen("client"), "port-taken", end_strangers),
    Cause(9, "peer port taken", "3.7.3", listen("peer"), "port-taken", end_strangers),
    Cause(
        10,
        "address of another host",
        "3.7.3",
        told(replace=("listen-peer-urls=https://127.0.0.1", "listen-peer-urls=https://192.0.2.77")),
        "settings-wrong",
        is_repaired=True,
    ),
    Cause(11, "certificate missing", "3.7.3", lose_certificate, "certificate-wrong", is_repaired=True),
    Cause(11, "key of another certificate", "3.7.3", change_key, "certificate-wrong", is_repaired=True),
    Cause(12, "certificate expired", "3.7.3", expire, "certificate-expired", is_repaired=True),
    Cause(13, "key closed to its user", "3.7.3", own_keys_by_root, "owner-wrong", is_repaired=True),
    Cause(14, "data of root", "3.7.3", own_data_by_root, "owner-wrong", is_repaired=True),
    Cause(
        16,
        "few files",
        "3.7.3",
        lambda scene: scene.run_through("prlimit", "--nofile=100"),
        "settings-wrong",
        allow_files,
        without_log=False,
    ),
    Cause(18, "database locked", "3.7.3", lock, "database-locked", end_strangers),
    Cause(
        19,
        "ended from outside",
        "3.7.3",
        kill_early,
        "ended-from-outside",
        lambda scene: scene.is_mended.set(),
        without_log=False,
    ),
    Cause(
        20,
        "v2 keys",
        "3.5.35",
        write_v2_key,
        "wrong-release",
        keys=KEYS + 24,
        flags=("--enable-v2=true", "--snapshot-count=20"),
    ),
    Cause(21, "too old a log", "3.5.35", upgrade_too_fast, "wrong-release"),
    Cause(22, "newer data", "3.7.3", upgrade("3.6.16"), "wrong-release"),
    Cause(22, "newer data on 3.5", "3.6.16", upgrade("3.5.35"), "wrong-release"),
    Cause(24, "database damaged", "3.7.3", lambda scene: break_database(scene.plane), "database-damaged"),
    *(
        Cause(
            24,
            f"database damaged beside raft snapshots of {version}",
            version,
            lambda scene: break_database(scene.plane),
            "database-damaged",
            flags=("--snapshot-count=10",),
        )
        for version in ("3.5.35", "3.6.16", "3.7.3")
    ),
    Cause(
        25,
        "database older than raft snapshot",
        "3.7.3",
        put_older_database_back,
        "database-behind",
        keys=2 * KEYS,
        flags=("--snapshot-count=20",),
    ),
    Cause(26, "log damaged", "3.7.3", lambda scene: break_log(scene.plane), "database-damaged"),
    Cause(27, "log gone", "3.7.3", lose_log, "database-damaged"),
    Cause(27, "log elsewhere", "3.7.3", change_log_directory, "wrong-directory", is_repaired=True),
    Cause(28, "proxy beside member", "3.7.3", leave_proxy, "database-damaged", is_repaired=True),
    Cause(
        32,
        "emptied and nobody lives",
        "3.7.3",
        empty("--initial-cluster-state=existing"),
        "database-damaged",
        keys=SAVED,
    ),
    Cause(
        33,
        "emptied under another name",
        "3.7.3",
        empty(replace=("--name=", "--name=new-")),
        "settings-wrong",
        keys=SAVED,
    ),
    Cause(41, "discovery token used", "3.7.3", use_up_token, "settings-wrong", keys=SAVED),
    Cause(39, "quota reached", "3.7.3", reach_quota, "quota-exceeded", is_repaired=True),
)
