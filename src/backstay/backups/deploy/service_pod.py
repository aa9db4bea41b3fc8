"""Generate the backup pods for an etcd behind a Service. They comply with the `restricted` Pod Security level and can
run on any node, because they use PVCs and Secrets instead of host files.

A restore test needs an etcd binary, which the backstay image does not include. The etcd image has no tool with which to
copy its binary out. An idle sidecar therefore runs from the etcd image, and backstay executes the sidecar's binary.
"""

from collections.abc import Iterator

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.pod import KubernetesObject, PodOptions, ServiceOptions

BACKUPS = "backups"
STATE_SIZE = "4Gi"
RESTRICTED = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}

_OF_NODE = ("hostNetwork", "dnsPolicy", "priorityClassName", "tolerations")
_TLS_VOLUMES = ("cacert", "cert", "key")


def without_node(
    pod: KubernetesObject, deployment: Deployment, options: PodOptions, *, drills: bool
) -> KubernetesObject:
    """Convert `pod`, which was generated for an etcd node, into an unprivileged pod that does not depend on the node."""
    service = options.service
    assert service is not None
    (container,) = pod["containers"]
    pairs = [pair for pair in zip(pod["volumes"], container["volumeMounts"], strict=True) if "hostPath" not in pair[0]]
    pairs += _volumes(deployment, service)
    ordinary: KubernetesObject = {key: value for key, value in pod.items() if key not in _OF_NODE} | {
        "affinity": _beside_the_others(deployment),
        "securityContext": pod["securityContext"] | {"runAsNonRoot": True},
        "containers": [container | {"securityContext": RESTRICTED, "volumeMounts": [mount for _, mount in pairs]}],
        "volumes": [volume for volume, _ in pairs],
    }
    if not options.openshift:  # OpenShift assigns the user and group IDs itself.
        ordinary["securityContext"] |= dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"), service.user)
        ordinary["securityContext"]["fsGroupChangePolicy"] = "OnRootMismatch"
    if options.taints:
        ordinary["tolerations"] = [{"key": key, "operator": "Exists"} for key in options.taints]
    if drills and service.etcd_image:
        ordinary |= etcd_sidecar(service.etcd_image, RESTRICTED, limits_cpu=bool(options.cpu))
    return ordinary


def etcd_sidecar(
    image: str, security_context: KubernetesObject, program: str = "etcd", *, limits_cpu: bool
) -> KubernetesObject:
    """Return the pod spec fields for a sidecar that makes the etcd binary in `image` available to backstay. The sidecar
    runs an idle etcd gateway with no data and no real endpoints.
    """
    limits = {"memory": "128Mi"} | ({"cpu": "100m"} if limits_cpu else {})
    sidecar = {
        "name": "etcd",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": [program, "gateway", "start", "--listen-addr=127.0.0.1:0", "--endpoints=127.0.0.1:1"],
        "restartPolicy": "Always",
        "resources": {"requests": {"cpu": "1m", "memory": "16Mi"}, "limits": limits},
        "securityContext": security_context,
    }
    return {"shareProcessNamespace": True, "initContainers": [sidecar]}


def state_claim(service: ServiceOptions) -> KubernetesObject:
    """Return the spec of the PVC that stores backstay's state between backups."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": STATE_SIZE}}}
    return spec | ({"storageClassName": service.storage_class} if service.storage_class else {})


def _volumes(deployment: Deployment, service: ServiceOptions) -> Iterator[tuple[KubernetesObject, KubernetesObject]]:
    claims = {"state": (deployment.name, str(deployment.state))}
    if deployment.places:
        claims[BACKUPS] = (service.backups_claim, str(deployment.places[0]))
    for name, (claim, path) in claims.items():
        yield {"name": name, "persistentVolumeClaim": {"claimName": claim}}, {"name": name, "mountPath": path}
    for name, path, secret in zip(_TLS_VOLUMES, deployment.tls_files, service.tls, strict=True):
        if secret is not None:
            source = {"secretName": secret.name, "defaultMode": 0o400, "items": [{"key": secret.key, "path": name}]}
            yield {"name": name, "secret": source}, {"name": name, "mountPath": path, "subPath": name, "readOnly": True}


def _beside_the_others(deployment: Deployment) -> KubernetesObject:
    """Return a pod affinity rule that schedules concurrent pods on the same node, because they share the PVCs."""
    labels = {"app.kubernetes.io/name": "backstay", "app.kubernetes.io/instance": deployment.name}
    term = {"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}
    return {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
