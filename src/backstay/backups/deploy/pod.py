"""Generate the pod specs that the `kubernetes` module uses in CronJobs and Deployments.

The pod runs as root with a single capability, because etcd's TLS keys and the metrics directory may be owned by another
user. It has a read-only root file system and no shell. It writes to the state directory and the configured directories
on the host, and to a scratch volume that is deleted with the pod. On SELinux hosts it uses the type `spc_t`, because
the default container type cannot read host files.

Each distribution labels and taints its etcd nodes differently:

    kubeadm      node-role.kubernetes.io/control-plane=""                 taint with the same name
    k3s, RKE2    node-role.kubernetes.io/control-plane=true, etcd=true    CriticalAddonsOnly, or etcd:NoExecute
    OpenShift    node-role.kubernetes.io/master="", control-plane=""      node-role.kubernetes.io/master

Nodes are therefore selected by label key, regardless of the value. Dedicated etcd nodes do not have a control-plane
label.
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
"""The UID that most etcd pods run as. For an etcd behind a Service, it is also the default UID of the backup pods,
because a recovery reads the backups as etcd's user.
"""
CONFIGURATION = PurePosixPath("/etc/backstay")
SIGNING_KEY = PurePosixPath("/run/secrets/backstay/signing.key")
IDENTITY = PurePosixPath("/run/secrets/backstay-identity/operator.key")
FILES = PurePosixPath("/run/secrets/backstay-files")
SCRATCH = PurePosixPath("/scratch")
_HIDDEN_FROM_KUBELET = PurePosixPath("/system")
"""The directory in which Talos stores etcd's certificates. The container runtime can see it, but the kubelet cannot
because it runs in its own container.
"""
_IMAGES, _IMAGES_OF_RKE2 = PurePosixPath("/var/lib/containerd"), PurePosixPath("/var/lib/rancher/rke2/agent/containerd")
"""The containerd data directories. The backstay image does not include etcd, so a drill runs the binary from the
cluster's etcd image, which is stored in one of these directories.
"""
_GRACE_SECONDS = 30
_ROLE = "node-role.kubernetes.io"
_ETCD, _CONTROL_PLANE, _MASTER = (f"{_ROLE}/{role}" for role in ("etcd", "control-plane", "master"))
_HOST_NAME = "kubernetes.io/hostname"
_TAINTS = (_CONTROL_PLANE, _MASTER, _ETCD, "CriticalAddonsOnly")


class SecretKey(NamedTuple):
    """A reference to one key of an existing Secret."""

    name: str
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceOptions:
    """The pod settings for an etcd behind a Service.

    `tls` lists the Secret keys that provide `Deployment.tls_files`. `backups_claim` is the PVC that stores the
    directory repositories.
    """

    etcd_image: str = ""
    tls: tuple[SecretKey | None, ...] = (None, None, None)
    backups_claim: str = ""
    storage_class: str = ""
    user: int = SERVICE_USER


@dataclass(frozen=True, slots=True)
class PodOptions:
    """The settings of the backup pods.

    * `node` pins the pods to one host so that every run uses the same state directory.
    * `identity_secret` is the Secret that contains the private key `operator.key`. If it is set, a second CronJob
      maintains the repositories.
    * `taints` lists the keys of additional taints to tolerate.
    * `openshift` adds the privileges that OpenShift requires.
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
    """The name of a Secret to mount at `FILES`, containing files such as a Google service account key."""
    alerts_secret: str = ""
    """The name of the Secret that contains confidential alert receivers. It is optional so that backups continue if it
    is missing.
    """
    cluster_dns: bool = False
    pod_labels: Mapping[str, str] = field(default_factory=dict)
    account_annotations: Mapping[str, str] = field(default_factory=dict)
    password: SecretKey | None = None
    service: ServiceOptions | None = None
    """The additional settings for an etcd behind a Service. If set, the `service_pod` module generates the pods."""


def placement(node: str, taints: Sequence[str]) -> dict[str, Any]:
    """Return the scheduling fields of a pod spec. The pod is pinned to `node` if given, and tolerates `taints` in
    addition to the default taints.

    Dedicated etcd nodes are preferred, because in a cluster that has them, the other nodes do not run etcd.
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
    """A host path to mount read-only. `kind` is the `type` of the Kubernetes hostPath volume."""

    path: PurePosixPath
    kind: str


def companion_paths(companions: Sequence[str], pki: Sequence[PurePosixPath]) -> tuple[HostPath, ...]:
    """Return the host paths to mount for the control-plane files in `companions`, which are layout names or absolute
    paths. Nested paths are omitted.

    The manifests may be generated on another machine, so the distribution's data directory is derived from the path of
    etcd's CA certificate.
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
    """Return a hostPath volume. The type is omitted for paths that the kubelet cannot see, because the kubelet's type
    check would fail.
    """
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
    """Return the spec of a pod that runs `command`.

    Set `maintains` for a maintenance pod, which gets the private key instead of etcd's TLS files. Set `drills` for a
    pod that runs restore tests, which lets it read the container images on its node.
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
            # There is no CPU limit by default, because a throttled backup would take longer than the RPO allows.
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
    # The Secret is optional because the pod may authenticate with a cloud role. Without credentials, the pod still
    # backs up to the other repositories and sends an alert.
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
        # Use the host's DNS resolver by default, because cluster DNS may be down.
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
    # Mount the individual files, because their directory also contains the CA and server private keys.
    files = dict.fromkeys((*(() if maintains else deployment.pki), *deployment.authorities))
    for number, path in enumerate(path for path in files if path in outermost([path, *seen])):
        # A missing CA certificate for one storage service must not prevent the pod from starting.
        kind = "File" if path in deployment.pki else "FileOrCreate"
        add(f"pki-{number}" if number else "pki", path, _host_volume(path, kind), is_read_only=True)
    for number, companion in enumerate(companions):
        add(f"companions-{number}", companion.path, _host_volume(*companion), is_read_only=True)
    images = _IMAGES_OF_RKE2 if "rke2" in deployment.companions else _IMAGES
    if drills and images in outermost([images, *seen]) and images not in seen:
        add_host("images", [images], "DirectoryOrCreate", is_read_only=True)
    add_host("state", [deployment.state], "DirectoryOrCreate")
    # A missing disk must not prevent the pod from starting. The run reports the missing repository instead.
    first_copy = len(mounts)
    places = outermost([*map(above_shares, deployment.directories), deployment.state])
    add_host("copies", [path for path in places if path != deployment.state], "DirectoryOrCreate")
    for mount in mounts[first_copy:]:
        # This lets a long-running pod see a network share that is mounted later.
        mount["mountPropagation"] = "HostToContainer"
    if deployment.metrics is not None:
        add_host("metrics", [deployment.metrics], "Directory")
    add_secret("signing-key", SIGNING_KEY, options.signing_key_secret)
    if maintains:
        add_secret("identity", IDENTITY, options.identity_secret)
    add_optional_secret("files", FILES, options.files_secret)
    add_optional_secret("alerts", PurePosixPath(ALERTS), options.alerts_secret)
    add("scratch", SCRATCH, {"emptyDir": {"sizeLimit": options.scratch}}, is_read_only=False)
    return volumes, mounts
