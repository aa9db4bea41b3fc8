"""A minimal replacement for CoreDNS and kube-proxy in a test VM that has neither image. A Service name resolves to one
of its ready pods.
"""

from __future__ import annotations

import json
import socket
import ssl
import struct
import threading
import urllib.request

ADDRESS = "10.96.0.10"
_PKI = "/etc/kubernetes/pki"
_names: dict[str, dict[str, str]] = {}


def _watch() -> None:
    tls = ssl.create_default_context(cafile=f"{_PKI}/ca.crt")
    tls.load_cert_chain(f"{_PKI}/apiserver-kubelet-client.crt", f"{_PKI}/apiserver-kubelet-client.key")
    for line in urllib.request.urlopen("https://10.0.0.1:6443/api/v1/endpoints?watch=1", context=tls):
        endpoints = json.loads(line)["object"]
        service = "{name}.{namespace}.svc.cluster.local".format(**endpoints["metadata"])
        pods = [pod for subset in endpoints.get("subsets", ()) for pod in subset.get("addresses", ())]
        _names[service] = {name: pod["ip"] for pod in pods for name in (service, f"{pod.get('hostname')}.{service}")}


def _answer(query: bytes) -> bytes:
    labels, end = [], 12
    while length := query[end]:
        labels.append(query[end + 1 : end + 1 + length].decode())
        end += 1 + length
    address = _names.get(".".join(labels[-5:]), {}).get(".".join(labels))
    wants_address = query[end + 1 : end + 3] == b"\0\1"
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address) if address and wants_address else b""
    flags = 0x8580 if address else 0x8583
    return query[:2] + struct.pack("!5H", flags, 1, bool(record), 0, 0) + query[12 : end + 5] + record


def _serve() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((ADDRESS, 53))
        while True:
            query, client = server.recvfrom(1500)
            server.sendto(_answer(query), client)


if __name__ == "__main__":
    threading.Thread(target=_serve, daemon=True).start()
    _watch()
