"""Creates the pods of backstay: `kubernetes` puts them into CronJobs and Deployments.

The pod runs as root with one capability, because etcd's keys and the directory of metrics may belong to another user. It has a
read-only root file system and no shell. It writes to its state and the configured directories on the host, and to one scratch
volume that Kubernetes deletes with the pod. On hosts with SELinux it has the type `spc_t`, because containers of the usual type
cannot read the files of the host.

Distributions mark and taint the nodes with an etcd differently:

    kubeadm      node-role.kubernetes.io/control-plane=""                           the taint of the same name
    k3s, RKE2    node-role.kubernetes.io/control-plane=true, etcd=true              CriticalAddonsOnly, or etcd:NoExecute
    OpenShift    node-role.kubernetes.io/master="", control-plane=""                node-role.kubernetes.io/master

So the pods select nodes by the name of a label, whatever its value is. Nodes with only etcd have no label of a control plane.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from backstay.backups.companions.paths import DATA, LAYOUTS
from backstay.backups.deploy.alert_secret import ALERTS
from backstay.backups.deploy.deployment import Deployment, above_shares, outermost

KubernetesObject = dict[str, Any]

SYSTEM = "kube-system"
SERVICE_USER = 1001
"""The user of most etcds in pods. A recovery reads the backups as the user of etcd."""
CONFIGURATION = PurePosixPath("/etc/backstay")
SIGNING_KEY = PurePosixPath("/run/secrets/backstay/signing.key")
IDENTITY = PurePosixPath("/run/secrets/backstay-identity/operator.key")
FILES = PurePosixPath("/run/secrets/backstay-files")
SCRATCH = PurePosixPath("/scratch")
_HIDDEN_FROM_KUBELET = PurePosixPath("/system")
"""Talos has etcd's certificates below this directory. Its kubelet runs in a container without it; the container runtime sees it."""
_IMAGES, _IMAGES_OF_RKE2 = PurePosixPath("/var/lib/containerd"), PurePosixPath("/var/lib/rancher/rke2/agent/containerd")
"""Our image has no etcd. A drill runs the program in the image of the cluster's own etcd, which containerd keeps here."""
_GRACE_SECONDS = 30
_ROLE = "node-role.kubernetes.io"
_ETCD, _CONTROL_PLANE, _MASTER = (f"{_ROLE}/{role}" for role in ("etcd", "control-plane", "master"))
_HOST_NAME = "kubernetes.io/hostname"
_TAINTS = (_CONTROL_PLANE, _MASTER, _ETCD, "CriticalAddonsOnly")


class SecretKey(NamedTuple):
    """One value of an existing Secret."""

    name: str
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceOptions:
    """`tls` has the Secrets for `Deployment.tls_files`. `backups_claim` has the repositories that are directories."""

    etcd_image: str = ""
    tls: tuple[SecretKey | None, ...] = (None, None, None)
    backups_claim: str = ""
    storage_class: str = ""
    user: int = SERVICE_USER


@dataclass(frozen=True, slots=True)
class PodOptions:
    """The settings of the pods. `node` binds them to one host, so that every run finds the same state directory.

    `identity_secret` has the file `operator.key`, which decrypts backups: with it, another CronJob maintains the repositories.
    `taints` are the keys of further taints that the pods tolerate. `openshift` adds the rights that OpenShift requires.
    """

    image: str
    namespace: str = SYSTEM
    node: str = ""
    schedule: str = ""
    secret: str = ""
    signing_key_secret: str = ""
    pull_secret: str = ""
    scratch: str = "16Gi"
    memory: str = "1Gi"
    cpu: str = ""
    taints: tuple[str, ...] = ()
    identity_secret: str = ""
    openshift: bool = False
    files_secret: str = ""
    """A Secret whose files the pods get in `FILES`, such as the key of a service account of Google."""
    alerts_secret: str = ""
    """The Secret with the secret alert receivers. The pods also start without it, so that backups continue."""
    cluster_dns: bool = False
    pod_labels: Mapping[str, str] = field(default_factory=dict)
    account_annotations: Mapping[str, str] = field(default_factory=dict)
    password: SecretKey | None = None
    service: ServiceOptions | None = None
    """Set for an etcd behind a Service, whose pods `service_pod` creates."""


def placement(node: str, taints: Sequence[str]) -> dict[str, Any]:
    """The part of a pod's spec that selects its node: `node` if given. `taints` are tolerated in addition to the usual ones.

    A node with etcd and without a control plane is preferred: if a cluster has such nodes, then no other node has an etcd.
    """
    keys = dict.fromkeys((*_TAINTS, *taints))
    tolerations = {"tolerations": [{"key": key, "operator": "Exists"} for key in keys]}
    if node:
        return {"nodeSelector": {_HOST_NAME: node}, **tolerations}
    terms = [_has(label) for label in (_ETCD, _CONTROL_PLANE)]
    affinity = {
        "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms},
        "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": _has(_ETCD)}],
    }
    return {"affinity": {"nodeAffinity": affinity}, **tolerations}


def _has(label: str) -> dict[str, Any]:
    return {"matchExpressions": [{"key": label, "operator": "Exists"}]}


class HostPath(NamedTuple):
    """A path to mount read-only. `kind` is the `type` of the hostPath volume in Kubernetes."""

    path: PurePosixPath
    kind: str


def companion_paths(companions: Sequence[str], pki: Sequence[PurePosixPath]) -> tuple[HostPath, ...]:
    """The paths to mount for `companions`, which are names of layouts or absolute paths. Omits paths inside other paths.

    The manifests may be made on another machine, so the data directory of a distribution follows from the path of etcd's CA.
    """
    kinds: dict[PurePosixPath, str] = {}
    for word in companions:
        if (layout := LAYOUTS.get(word)) is None:
            kinds.setdefault(PurePosixPath(word), "")
            continue
        authorities = [str(path) for path in pki if layout.authority and str(path).endswith(layout.authority)]
        data_dir = authorities[0].removesuffix(layout.authority) if authorities else layout.data_dir
        kinds |= {PurePosixPath(path.replace(DATA, data_dir)): kind for path, kind in layout.mounts.items()}
    return tuple(HostPath(path, kinds[path]) for path in outermost(kinds))


def _host_volume(path: PurePosixPath, kind: str) -> dict[str, Any]:
    """A hostPath volume. The kubelet checks its type, so a path that the kubelet cannot see gets none."""
    is_checked = kind and not path.is_relative_to(_HIDDEN_FROM_KUBELET)
    return {"hostPath": {"path": str(path)} | ({"type": kind} if is_checked else {})}


def pod_spec(
    deployment: Deployment,
    options: PodOptions,
    command: Sequence[str],
    *,
    maintains: bool = False,
    drills: bool = False,
) -> KubernetesObject:
    """The pod that runs `command`. One that maintains gets the identity, and no access to etcd.

    One that `drills` can read the images of its node.
    """
    volumes, mounts = _volumes(deployment, options, maintains=maintains, drills=drills)
    container: KubernetesObject = {
        "name": "backstay",
        "image": options.image,
        "imagePullPolicy": "IfNotPresent",
        "command": list(command),
        "env": [{"name": "TMPDIR", "value": str(SCRATCH)}, {"name": "HOME", "value": str(SCRATCH)}],
        "volumeMounts": mounts,
        "resources": {
            "requests": {"cpu": "100m", "memory": "256Mi", "ephemeral-storage": "64Mi"},
            # By default no limit on processor time: a throttled backup would take longer than the RPO allows.
            "limits": {"memory": options.memory} | ({"cpu": options.cpu} if options.cpu else {}),
        },
        "securityContext": {
            "runAsUser": 0,
            "runAsGroup": 0,
            "privileged": False,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["DAC_OVERRIDE"]},
            "seLinuxOptions": {"type": "spc_t"},
        },
        "terminationMessagePolicy": "FallbackToLogsOnError",
    }
    # Without the Secret, the pod still starts: it may have a role, and otherwise it serves the other copies and sends an alert.
    container["envFrom"] = [{"secretRef": {"name": options.secret or deployment.name, "optional": True}}]
    if options.password is not None:
        container["env"].append(
            {"name": "BACKSTAY_PASSWORD", "valueFrom": {"secretKeyRef": options.password._asdict()}}
        )
    pod: KubernetesObject = {
        "serviceAccountName": deployment.name,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "hostNetwork": True,
        # By default, use the DNS resolver of the host, because the resolver of the cluster may be broken.
        "dnsPolicy": "ClusterFirstWithHostNet" if options.cluster_dns else "Default",
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": _GRACE_SECONDS,
        **placement(options.node, options.taints),
        "securityContext": {"seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
        "volumes": volumes,
    }
    if options.namespace == SYSTEM:
        pod["priorityClassName"] = "system-cluster-critical"
    if options.pull_secret:
        pod["imagePullSecrets"] = [{"name": options.pull_secret}]
    return pod


def _volumes(
    deployment: Deployment, options: PodOptions, *, maintains: bool, drills: bool
) -> tuple[list[KubernetesObject], list[KubernetesObject]]:
    volumes: list[KubernetesObject] = []
    mounts: list[KubernetesObject] = []

    def add(name: str, path: PurePosixPath, source: Mapping[str, Any], *, is_read_only: bool) -> None:
        volumes.append({"name": name, **source})
        mounts.append({"name": name, "mountPath": str(path)} | ({"readOnly": True} if is_read_only else {}))

    def add_host(name: str, paths: Sequence[PurePosixPath], kind: str, *, is_read_only: bool = False) -> None:
        for number, path in enumerate(paths):
            own = f"{name}-{number}" if number else name
            add(own, path, _host_volume(path, kind), is_read_only=is_read_only)

    def add_secret(name: str, file: PurePosixPath, secret: str) -> None:
        if secret:
            add(name, file.parent, {"secret": {"secretName": secret, "defaultMode": 0o400}}, is_read_only=True)

    def add_optional_secret(name: str, directory: PurePosixPath, secret: str) -> None:
        if secret:
            source = {"secretName": secret, "defaultMode": 0o400, "optional": True}
            add(name, directory, {"secret": source}, is_read_only=True)

    add("configuration", CONFIGURATION, {"configMap": {"name": deployment.name}}, is_read_only=True)
    companions = () if maintains else companion_paths(deployment.companions, deployment.pki)
    seen = [path.path for path in companions]
    # Mount only these files, and not their directory, because the directory also has the keys of the CA and of the server.
    files = dict.fromkeys((*(() if maintains else deployment.pki), *deployment.authorities))
    for number, path in enumerate(path for path in files if path in outermost([path, *seen])):
        # The CA of one storage must not keep the pod from starting.
        kind = "File" if path in deployment.pki else "FileOrCreate"
        add(f"pki-{number}" if number else "pki", path, _host_volume(path, kind), is_read_only=True)
    for number, companion in enumerate(companions):
        add(f"companions-{number}", companion.path, _host_volume(*companion), is_read_only=True)
    images = _IMAGES_OF_RKE2 if "rke2" in deployment.companions else _IMAGES
    if drills and images in outermost([images, *seen]) and images not in seen:
        add_host("images", [images], "DirectoryOrCreate", is_read_only=True)
    add_host("state", [deployment.state], "DirectoryOrCreate")
    # A missing disk must not keep the pod from starting. The run finds no repository there, and reports that.
    first_copy = len(mounts)
    places = outermost([*map(above_shares, deployment.directories), deployment.state])
    add_host("copies", [path for path in places if path != deployment.state], "DirectoryOrCreate")
    for mount in mounts[first_copy:]:
        mount["mountPropagation"] = "HostToContainer"  # a pod that never ends gets a share that is mounted later
    if deployment.metrics is not None:
        add_host("metrics", [deployment.metrics], "Directory")
    add_secret("signing-key", SIGNING_KEY, options.signing_key_secret)
    if maintains:
        add_secret("identity", IDENTITY, options.identity_secret)
    add_optional_secret("files", FILES, options.files_secret)
    add_optional_secret("alerts", PurePosixPath(ALERTS), options.alerts_secret)
    add("scratch", SCRATCH, {"emptyDir": {"sizeLimit": options.scratch}}, is_read_only=False)
    return volumes, mounts
