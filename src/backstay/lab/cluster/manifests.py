"""Generate kubeadm-style static pod manifests for a lab's etcd and API server.

The manifests use non-standard ports and omit most flags that the simulated components ignore.
"""

from collections.abc import Mapping

import yaml

ETCD = "etcd"
API_SERVER = "kube-apiserver"
MEMBER_NAME = "controlplane"
PKI = "/etc/kubernetes/pki"
DATA = "/var/lib/etcd"


def etcd_manifest(ports: Mapping[str, int], *more: str) -> str:
    """Return etcd's static pod manifest, with the extra flags in `more`."""
    client, peer = f"https://127.0.0.1:{ports['client']}", f"https://127.0.0.1:{ports['peer']}"
    command = [
        "etcd",
        f"--advertise-client-urls={client}",
        f"--cert-file={PKI}/etcd/server.crt",
        "--client-cert-auth=true",
        f"--data-dir={DATA}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster={MEMBER_NAME}={peer}",
        f"--key-file={PKI}/etcd/server.key",
        f"--listen-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--name={MEMBER_NAME}",
        f"--peer-cert-file={PKI}/etcd/peer.crt",
        "--peer-client-cert-auth=true",
        f"--peer-key-file={PKI}/etcd/peer.key",
        f"--peer-trusted-ca-file={PKI}/etcd/ca.crt",
        "--snapshot-count=10000",
        f"--trusted-ca-file={PKI}/etcd/ca.crt",
        *more,
    ]
    return static_pod(ETCD, command, {"etcd-certs": f"{PKI}/etcd", "etcd-data": DATA})


def api_server_manifest(ports: Mapping[str, int]) -> str:
    """Return the API server's static pod manifest."""
    command = [
        "kube-apiserver",
        f"--client-ca-file={PKI}/ca.crt",
        f"--etcd-cafile={PKI}/etcd/ca.crt",
        f"--etcd-certfile={PKI}/apiserver-etcd-client.crt",
        f"--etcd-keyfile={PKI}/apiserver-etcd-client.key",
        f"--etcd-servers=https://127.0.0.1:{ports['client']}",
        f"--secure-port={ports['api-server']}",
        f"--tls-cert-file={PKI}/apiserver.crt",
        f"--tls-private-key-file={PKI}/apiserver.key",
    ]
    return static_pod(API_SERVER, command, {"k8s-certs": PKI})


def static_pod(name: str, command: list[str], volumes: Mapping[str, str]) -> str:
    """Return a static pod manifest. `volumes` maps each volume name to a path that is the same on the host and in the
    container.
    """
    body = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"labels": {"component": name, "tier": "control-plane"}, "name": name, "namespace": "kube-system"},
        "spec": {
            "containers": [
                {
                    "command": command,
                    "image": f"registry.k8s.io/{name}",
                    "name": name,
                    "volumeMounts": [{"mountPath": path, "name": volume} for volume, path in volumes.items()],
                }
            ],
            "hostNetwork": True,
            "priorityClassName": "system-node-critical",
            "volumes": [
                {"hostPath": {"path": path, "type": "DirectoryOrCreate"}, "name": volume}
                for volume, path in volumes.items()
            ],
        },
    }
    return yaml.safe_dump(body, default_flow_style=False)
