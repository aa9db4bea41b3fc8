"""A mock of k0s 1.34 that runs a real etcd. It only works on a host from `k0s_hosts`, and reproduces this k0s
behaviour:

* etcd accepts clients only on 127.0.0.1 and runs as a dedicated user. Key files are set to mode 0640 on each start.
* A controller without a database joins with its token and exits if the token has expired. Without a token, it creates a
  new cluster.
* The API server starts once etcd is healthy. If there are any manifests, a namespace is then created for each, and
  namespaces without a manifest are deleted.
"""

import contextlib
import http.server
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.request
import uuid
from pathlib import Path

DATA = Path("/var/lib/k0s")
PKI = DATA / "pki/etcd"
NAME = socket.gethostname()
PEER = f"https://{socket.gethostbyname(NAME)}:2380"
TOKENS = Path("/run/k0s/tokens")
"""A marker file. Join tokens are valid for as long as it exists."""


def etcdctl(*words: str) -> str:
    tls = [f"--cacert={PKI}/ca.crt", f"--cert={PKI}/server.crt", f"--key={PKI}/server.key"]
    command = ["etcdctl", "--endpoints=https://127.0.0.1:2379", *tls, *words]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def create(key: str) -> None:
    etcdctl("put", key, json.dumps({"metadata": {"name": key.rpartition("/")[2], "uid": str(uuid.uuid4())}}))


def names_below(prefix: str) -> list[str]:
    return [key.removeprefix(prefix) for key in etcdctl("get", "--prefix", "--keys-only", prefix).split()]


class ApiServer(http.server.BaseHTTPRequestHandler):
    """A request handler for /readyz and for /join/NAME/PEER, which simulates the k0s join API on port 9443."""

    def do_GET(self) -> None:
        _, action, *member = self.path.split("/", 3)
        try:
            if action == "join" and TOKENS.exists():
                answer = etcdctl("member", "add", member[0], f"--peer-urls={member[1]}").split('CLUSTER="')[1]
            else:
                answer = etcdctl("get", "health")
            status = 200 if action == "readyz" or answer else 401
        except subprocess.CalledProcessError:
            answer, status = "", 500
        self.send_response(status)
        self.end_headers()
        self.wfile.write(answer.partition('"')[0].encode())


def serve_api() -> None:
    while True:
        with contextlib.suppress(subprocess.CalledProcessError):
            etcdctl("get", "health")
            break
        time.sleep(0.5)
    server = http.server.ThreadingHTTPServer(("", 6443), ApiServer)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(PKI / "server.crt", PKI / "server.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=apply_manifests, daemon=True).start()
    server.serve_forever()


def apply_manifests() -> None:
    """Create a namespace for each manifest file, named after the file, and delete all other namespaces. Repeat whenever
    the set of files changes. The namespaces are left unchanged if there are no manifest files.
    """
    applied = None
    while True:
        wanted = {path.stem for path in (DATA / "manifests").glob("*/*.yaml")}
        with contextlib.suppress(subprocess.CalledProcessError):
            if wanted != applied and wanted:
                present = set(names_below("/registry/namespaces/"))
                for name in present - wanted:
                    etcdctl("del", "--prefix", f"/registry/secrets/{name}/")
                    etcdctl("del", f"/registry/namespaces/{name}")
                for name in wanted - present:
                    create(f"/registry/namespaces/{name}")
            applied = wanted
        time.sleep(0.2)


def join(token_file: str) -> list[str]:
    address = Path(token_file).read_text().strip()
    context = ssl.create_default_context(cafile=PKI / "ca.crt")
    with urllib.request.urlopen(f"https://{address}:6443/join/{NAME}/{PEER}", context=context) as answer:
        return [f"--initial-cluster={answer.read().decode()}", "--initial-cluster-state=existing"]


def controller(flags: dict[str, str]) -> None:
    if not PKI.exists():
        shutil.copytree("/opt/pki", DATA / "pki")
    for directory in (DATA / "etcd", DATA / "manifests", TOKENS.parent):
        directory.mkdir(mode=0o700, exist_ok=True)
    subprocess.run(["chown", "-R", "etcd:root", DATA / "etcd", PKI], check=True)
    for key in (DATA / "pki").rglob("*.key"):
        key.chmod(0o640)
    (DATA / "pki").chmod(0o751)
    has_database = (DATA / "etcd/member/snap/db").exists()
    etcd = [
        *(f"{DATA}/bin/etcd", f"--name={NAME}", f"--data-dir={DATA}/etcd"),
        *(f"--{flag}-client-urls=https://127.0.0.1:2379" for flag in ("listen", "advertise")),
        *(f"--{flag}-peer-urls={PEER}" for flag in ("listen", "initial-advertise")),
        *(join(flags["--token-file"]) if "--token-file" in flags and not has_database else ()),
    ]
    for prefix, name in (("", "server"), ("peer-", "peer")):
        etcd += [f"--{prefix}client-cert-auth=true", f"--{prefix}trusted-ca-file={PKI}/ca.crt"]
        etcd += [f"--{prefix}cert-file={PKI}/{name}.crt", f"--{prefix}key-file={PKI}/{name}.key"]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    threading.Thread(target=serve_api, daemon=True).start()
    while True:
        with subprocess.Popen(etcd, user="etcd", group=0) as child:
            try:
                Path("/run/k0s/etcd.pid").write_text(f"{child.pid}\n")
                child.wait()
            finally:
                child.terminate()
        time.sleep(5)


def restore(archive: str) -> None:
    with tempfile.TemporaryDirectory() as unpacked, tarfile.open(archive) as opened:
        opened.extractall(unpacked, [entry for entry in opened if entry.isdir() or entry.isfile()])
        member = [f"--name={NAME}", f"--initial-cluster={NAME}={PEER}", f"--initial-advertise-peer-urls={PEER}"]
        snapshot = f"{unpacked}/etcd-snapshot.db"
        subprocess.run(["etcdutl", "snapshot", "restore", snapshot, f"--data-dir={DATA}/etcd", *member], check=True)
        for name in {"pki", "manifests"}.intersection(os.listdir(unpacked)):
            shutil.copytree(f"{unpacked}/{name}", DATA / name, dirs_exist_ok=True)


def main() -> None:
    match sys.argv[1:]:
        case ["controller", *flags]:
            controller(dict(flag.split("=", 1) for flag in flags))
        case ["start"]:
            subprocess.run(["systemctl", "start", "k0scontroller.service"], check=True)
        case ["restore", *_, archive]:
            restore(archive)
        case ["token", "create", *_]:
            TOKENS.touch()
            sys.stdout.write(socket.gethostbyname(NAME))
        case ["kubectl", "get", "namespace", name]:
            sys.exit(name not in names_below("/registry/namespaces/"))
        case ["kubectl", "create", "secret", "generic", name, "-n", namespace]:
            create(f"/registry/secrets/{namespace}/{name}")
        case ["kubectl", "get", "secrets", "-n", namespace, "-o", "name"]:
            sys.stdout.writelines(f"secret/{name}\n" for name in names_below(f"/registry/secrets/{namespace}/"))
        case words:
            sys.exit(f"the stand-in does not know: k0s {' '.join(words)}")


if __name__ == "__main__":
    main()
