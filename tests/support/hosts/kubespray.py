"""The files that Kubespray uses to run etcd, either as a host binary or through a script that starts a container."""

from collections.abc import Mapping
from pathlib import Path

DEPLOYMENTS = ("host", "docker")
UNIT = "/etc/systemd/system/etcd.service"
ENVIRONMENT = "/etc/etcd.env"
PROGRAM = "/usr/local/bin/etcd"
CERTIFICATES = "/etc/ssl/etcd/ssl"
DATA = "/var/lib/etcd"
IMAGE = "quay.io/coreos/etcd:v3.5.21"


def etcd_files(
    deployment: str, member: str, address: str, cluster: str, *, node: str = "node1", image: str = IMAGE
) -> dict[str, str]:
    """Return the systemd unit, the environment file and, for Docker, the wrapper script, keyed by path. `cluster` is
    the `--initial-cluster` value.
    """
    own = f"{CERTIFICATES}/member-{node}"
    security = {"TRUSTED_CA_FILE": f"{CERTIFICATES}/ca.pem", "CERT_FILE": f"{own}.pem", "KEY_FILE": f"{own}-key.pem"}
    variables = {
        "ETCD_NAME": member,
        "ETCD_DATA_DIR": DATA,
        "ETCD_LISTEN_CLIENT_URLS": f"https://{address}:2379,https://127.0.0.1:2379",
        "ETCD_ADVERTISE_CLIENT_URLS": f"https://{address}:2379",
        "ETCD_LISTEN_PEER_URLS": f"https://{address}:2380",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"https://{address}:2380",
        "ETCD_INITIAL_CLUSTER_STATE": "new",
        "ETCD_INITIAL_CLUSTER_TOKEN": "k8s_etcd",
        "ETCD_INITIAL_CLUSTER": cluster,
        "ETCD_HEARTBEAT_INTERVAL": "250",
        "ETCD_ELECTION_TIMEOUT": "5000",
        **{
            f"ETCD_{side}{name}": value
            for side in ("", "PEER_")
            for name, value in {**security, "CLIENT_CERT_AUTH": "true"}.items()
        },
        "ETCDCTL_ENDPOINTS": "https://127.0.0.1:2379",
        "ETCDCTL_CACERT": f"{CERTIFICATES}/ca.pem",
        "ETCDCTL_CERT": f"{CERTIFICATES}/admin-{node}.pem",
        "ETCDCTL_KEY": f"{CERTIFICATES}/admin-{node}-key.pem",
    }
    files = {ENVIRONMENT: "".join(f"{name}={value}\n" for name, value in variables.items())}
    if deployment == "host":
        return {**files, UNIT: _unit("network.target", "Type=notify", f"EnvironmentFile={ENVIRONMENT}")}
    run = (
        f"/usr/bin/docker run --name={member} --net=host --restart=on-failure:5",
        f"--env-file={ENVIRONMENT}",
        f"-v {CERTIFICATES}:{CERTIFICATES}:ro",
        f"-v {DATA}:{DATA}:rw",
        f'{image} {PROGRAM} "$@"',
    )
    unit = _unit(
        "docker.service",
        f"EnvironmentFile=-{ENVIRONMENT}",
        f"ExecStartPre=-/usr/bin/docker rm -f {member}",
        f"ExecStop=/usr/bin/docker stop {member}",
    )
    return {**files, UNIT: unit, PROGRAM: "#!/bin/bash\n" + " \\\n  ".join(run) + "\n"}


def write(root: Path, files: Mapping[str, str]) -> None:
    """Write `files` to the simulated host at `root`."""
    for path, text in files.items():
        place = root / path.lstrip("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)


def read(root: Path) -> dict[str, str]:
    """Return the contents of all files on the simulated host at `root`, keyed by path."""
    return {f"/{path.relative_to(root)}": path.read_text() for path in root.rglob("*") if path.is_file()}


def _unit(after: str, *lines: str) -> str:
    service = "\n".join((*lines, f"ExecStart={PROGRAM}", "Restart=always", "RestartSec=10s"))
    return f"[Unit]\nAfter={after}\n\n[Service]\n{service}\n\n[Install]\nWantedBy=multi-user.target\n"
