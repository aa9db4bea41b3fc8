"""Builds the manifest of the Job that accesses one volume. It runs backstay's image with the user, environment
variables and mounts of etcd's container.

The Job does not have the labels of etcd's pods, so no Service routes to it. It exits when its session ends, and
Kubernetes then deletes it.
"""

import posixpath
from collections.abc import Iterator
from dataclasses import dataclass, replace

from backstay.backups.deploy.service_pod import BACKUPS, etcd_sidecar
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.backups import BackupCronJob
from backstay.remote.statefulset.selinux import fixed_options
from backstay.remote.statefulset.workload import POD_NAME, StatefulSet, words_of
from backstay.runtime.machine import SYSTEM_STATE

CONTAINER = "backstay"

_INHERITED = (
    "nodeSelector", "tolerations", "dnsPolicy", "dnsConfig", "hostAliases", "priorityClassName", "runtimeClassName",
    "serviceAccountName",
)  # fmt: skip
_NODE = "kubernetes.io/hostname"
_SCRATCH = "backstay-scratch"
_MEMORY = "2Gi"
_PROBE_MEMORY = "256Mi"


@dataclass(frozen=True, slots=True, kw_only=True)
class JobOptions:
    """The options for creating a volume Job. If `lends_etcd` is true, the Job gets a sidecar with the StatefulSet's
    etcd so that it can verify restored data.
    """

    image: str
    cronjob: BackupCronJob | None
    lends_etcd: bool


def volume_job(
    statefulset: StatefulSet, name: str, running: JsonObject | None, options: JobOptions, *, mounts_backups: bool
) -> JsonObject:
    """Return the Job manifest for the pod `name`. The Job runs on the same node as the `running` pod, because most
    volumes can be attached to only one node.
    """
    pod, etcd = statefulset.new_pod(name), statefulset.container
    mounts = mappings(etcd, "volumeMounts")
    volumes = [one for one in pod["spec"]["volumes"] if any(mount["name"] == one["name"] for mount in mounts)]
    security = _security_context(pod, etcd, statefulset.status_in(running))
    # Use the running pod's options, because the template may be newer or may not include changes made at admission.
    if selinux := fixed_options(running, etcd["name"]):
        security = security | {"seLinuxOptions": selinux}
    # A ResourceQuota may require a CPU limit, so copy the limit from etcd's container. If that container has none,
    # either none is required or a LimitRange sets a default.
    limits = {key: value for key, value in mapping(etcd, "resources", "limits").items() if key == "cpu"}
    own = {"app.kubernetes.io/name": "backstay", "app.kubernetes.io/component": "volume"}
    # The NetworkPolicy in Bitnami's chart allows traffic from pods with this label.
    labels = own | {f"{statefulset.name}-client": "true"}
    container: JsonObject = {
        "name": CONTAINER,
        "image": options.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["backstay", "--await-session"],
        "env": [
            *_variables(etcd, pod),
            *({"name": key, "value": SYSTEM_STATE} for key in ("TMPDIR", "BACKSTAY_STATE_DIR")),
        ],
        "envFrom": mappings(etcd, "envFrom"),
        "volumeMounts": [*mounts, {"name": _SCRATCH, "mountPath": SYSTEM_STATE}],
        "resources": {"requests": {"cpu": "10m", "memory": "128Mi"}, "limits": limits | {"memory": _MEMORY}},
        "securityContext": security,
        "terminationMessagePolicy": "FallbackToLogsOnError",
    }
    spec = {key: pod["spec"][key] for key in _INHERITED if key in pod["spec"]} | {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 1,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "nodeName": text(running, "spec", "nodeName"),
        "affinity": _affinity(pod, own),
        # Prevent the kubelet from changing the permissions of every file while etcd has them open.
        "securityContext": mapping(pod, "spec", "securityContext") | {"fsGroupChangePolicy": "OnRootMismatch"},
        "imagePullSecrets": mappings(pod, "spec", "imagePullSecrets"),
        "containers": [container],
        "volumes": [*volumes, {"name": _SCRATCH, "emptyDir": {}}],
    }
    if options.cronjob is not None:
        _add_backups(spec, options.cronjob, mounts_backups=mounts_backups)
        of_cronjob = mapping(options.cronjob.template, "metadata", "labels")
        labels |= {key: value for key, value in of_cronjob.items() if not key.startswith("app.kubernetes.io/")}
    if options.lends_etcd:
        program = next((word for word in words_of(etcd)[:1] if posixpath.basename(word) == "etcd"), "etcd")
        spec |= etcd_sidecar(etcd["image"], security, program, limits_cpu="cpu" in container["resources"]["limits"])
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"generateName": f"backstay-{name[-40:]}-", "labels": own},
        "spec": {
            "backoffLimit": 0,
            "ttlSecondsAfterFinished": 30,
            "template": {"metadata": {"labels": labels}, "spec": spec},
        },
    }


def probe_job(statefulset: StatefulSet, name: str, running: JsonObject | None, options: JobOptions) -> JsonObject:
    """Return a Job like the one for the pod `name` but without its volumes, used to find out which SELinux label such a
    pod receives.
    """
    job = volume_job(statefulset, name, running, replace(options, lends_etcd=False), mounts_backups=False)
    spec = job["spec"]["template"]["spec"]
    (container,) = spec["containers"]
    spec["volumes"] = [volume for volume in spec["volumes"] if volume["name"] == _SCRATCH]
    container["volumeMounts"] = [mount for mount in container["volumeMounts"] if mount["name"] == _SCRATCH]
    container["resources"]["limits"]["memory"] = _PROBE_MEMORY
    return job


def _security_context(pod: JsonObject, etcd: JsonObject, status: JsonObject) -> JsonObject:
    """Return the security context that runs the Job as etcd's user.

    That user is unknown if only the image specifies it and the kubelet does not report it. The Job then runs as root,
    unless `runAsNonRoot` forbids this, and gives new files the same owner as the old ones.
    """
    context = mapping(etcd, "securityContext")
    effective = mapping(pod, "spec", "securityContext") | context
    if "runAsUser" in effective:
        return context
    if user := mapping(status, "user", "linux"):
        return context | {"runAsUser": user["uid"], "runAsGroup": user["gid"]}
    return context if effective.get("runAsNonRoot") else context | {"runAsUser": 0}


def _variables(etcd: JsonObject, pod: JsonObject) -> Iterator[JsonObject]:
    """Yield etcd's environment variables with the values that they have in `pod`. The pod IP can change, so it is
    replaced with 0.0.0.0. PATH, TMPDIR and variables that refer to container resources are omitted.
    """
    fields = {"metadata.name": pod["metadata"]["name"], "status.podIP": "0.0.0.0"}
    for part in ("labels", "annotations"):
        fields |= {f"metadata.{part}['{key}']": value for key, value in mapping(pod, "metadata", part).items()}
    for variable in mappings(etcd, "env"):
        field = text(variable, "valueFrom", "fieldRef", "fieldPath")
        if field in fields:
            yield {"name": variable["name"], "value": fields[field]}
        elif variable["name"] not in ("PATH", "TMPDIR") and not mapping(variable, "valueFrom", "resourceFieldRef"):
            yield variable


def _affinity(pod: JsonObject, own: JsonObject) -> JsonObject:
    """Return the Job's affinity rules. Pod affinity is symmetric, so it also attracts etcd's new pod to the node where
    the Job has attached the volume.
    """

    def preferred(labels: JsonObject) -> JsonObject:
        term = {"labelSelector": {"matchLabels": labels}, "topologyKey": _NODE}
        return {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}

    return {
        "nodeAffinity": mapping(pod, "spec", "affinity", "nodeAffinity"),
        "podAffinity": preferred({POD_NAME: pod["metadata"]["name"]}),
        "podAntiAffinity": preferred(own),
    }


def _add_backups(spec: JsonObject, cronjob: BackupCronJob, *, mounts_backups: bool) -> None:
    """Add the credentials and volumes needed to read the backups to `spec`. The CronJob's signing key and state
    directory are not included.
    """
    (container,), theirs = spec["containers"], cronjob.template["spec"]
    spec["serviceAccountName"] = text(theirs, "serviceAccountName")
    spec["imagePullSecrets"] += mappings(theirs, "imagePullSecrets")
    container["envFrom"] += mappings(cronjob.container, "envFrom")
    container["env"] += [variable for variable in cronjob.container["env"] if "valueFrom" in variable]
    container["resources"]["limits"] |= mapping(cronjob.container, "resources", "limits")
    wanted = {"configuration", "files", "cacert", "cert", "key", *([BACKUPS] if mounts_backups else [])}
    taken = {mount["mountPath"] for mount in container["volumeMounts"]}
    volumes = {volume["name"]: volume for volume in theirs["volumes"]}
    for mount in cronjob.container["volumeMounts"]:
        if mount["name"] in wanted and mount["mountPath"] not in taken:
            name = {"name": f"backstay-{mount['name']}"}
            volume = volumes[mount["name"]] | name
            if "secret" in volume:  # Make the Secret world-readable because this pod may not have an fsGroup.
                volume["secret"] = volume["secret"] | {"defaultMode": 0o444}
            spec["volumes"].append(volume)
            container["volumeMounts"].append(mount | name)
