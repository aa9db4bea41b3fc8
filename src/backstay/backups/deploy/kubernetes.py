"""Generate the Kubernetes objects that run the backup agent, in the order in which they must be applied.

* Namespace: uses the `privileged` level because the pods need hostNetwork and hostPath. Omitted for kube-system.
* ServiceAccount: has no token because the agent never uses the API server.
* SecurityContextConstraints: only on OpenShift, which would otherwise reject the pods.
* ConfigMap: contains backstay.toml, without any secrets.
* PersistentVolumeClaim: only if etcd is behind a Service, in which case the Namespace and the
  SecurityContextConstraints are omitted.
* CronJob for backups: normally runs on the etcd nodes, which have the etcd client certificate.
* CronJob for hourly repository maintenance: only if a private key is provided.
* Deployment: only with continuous archiving. Runs one pod with the CronJob's pod settings.

The Helm chart in `deploy/chart` creates the same objects except the Namespace (see `tests/parity/test_chart.py`).
"""

import hashlib
from collections.abc import Sequence
from datetime import timedelta

import backstay
from backstay.backups.deploy.deployment import LONGEST_MAINTENANCE, SCHEDULE_VARIABLE, Deployment, cron_text
from backstay.backups.deploy.pod import (
    CONFIGURATION,
    IDENTITY,
    SCRATCH,
    SIGNING_KEY,
    SYSTEM,
    KubernetesObject,
    PodOptions,
    pod_spec,
)
from backstay.backups.deploy.service_pod import state_claim, without_node

_HOURLY = "0 * * * *"
_KEPT_JOBS = 3
_LEAST_DEADLINE_SECONDS = 120
_HOUR_SECONDS = 3600
_ENDINGS = {"agent": "", "archive": "-archive", "maintainer": "-maint"}
"""The object name suffix for each component. `-maint` is abbreviated because `-maintain` could exceed the 52-character
limit for CronJob names.
"""


def cronjob_objects(deployment: Deployment, options: PodOptions) -> list[KubernetesObject]:
    """Return the agent's Kubernetes objects in the order in which they must be applied."""
    account = _metadata(deployment, options)
    if options.account_annotations:
        account["annotations"] = dict(options.account_annotations)
    objects = [
        _object("v1", "ServiceAccount", account, {"automountServiceAccountToken": False}),
        _object(
            "v1", "ConfigMap", _metadata(deployment, options), {"data": {"backstay.toml": deployment.configuration}}
        ),
        _agent(deployment, options),
    ]
    if options.service is not None:
        claim = {"spec": state_claim(options.service)}
        objects.insert(-1, _object("v1", "PersistentVolumeClaim", _metadata(deployment, options), claim))
    elif options.namespace != SYSTEM:
        labels = {"pod-security.kubernetes.io/enforce": "privileged"}
        objects.insert(0, _object("v1", "Namespace", {"name": options.namespace, "labels": labels}, {}))
    if options.openshift and options.service is None:
        objects.insert(-2, _security_context(deployment, options))
    if options.identity_secret:
        objects.append(_maintainer(deployment, options))
    if deployment.has_archive:
        objects.append(_archive(deployment, options))
    return objects


def _pod(
    deployment: Deployment,
    options: PodOptions,
    command: Sequence[str],
    *,
    maintains: bool = False,
    drills: bool = False,
) -> KubernetesObject:
    pod = pod_spec(deployment, options, command, maintains=maintains, drills=drills)
    return pod if options.service is None else without_node(pod, deployment, options, drills=drills or maintains)


def _agent(deployment: Deployment, options: PodOptions) -> KubernetesObject:
    schedule = options.schedule or cron_text(deployment.timer_minutes)
    starts_within = max(60 * deployment.timer_minutes, _LEAST_DEADLINE_SECONDS)
    pod = _pod(deployment, options, command_of(deployment, options), drills=deployment.maintains)
    return _cronjob(deployment, options, "agent", pod, schedule, starts_within, deployment.longest)


def _maintainer(deployment: Deployment, options: PodOptions) -> KubernetesObject:
    """Return the maintenance CronJob, which runs drills, merges data files and deletes expired backups."""
    words = [*command_of(deployment, options, "-maintain"), "--identity", str(IDENTITY)]
    pod = _pod(deployment, options, words, maintains=True)
    return _cronjob(deployment, options, "maintainer", pod, _HOURLY, _HOUR_SECONDS, LONGEST_MAINTENANCE)


def _cronjob(
    deployment: Deployment,
    options: PodOptions,
    component: str,
    pod: KubernetesObject,
    schedule: str,
    starts_within: int,
    longest: timedelta,
) -> KubernetesObject:
    labels = _labels(deployment.name, component)
    pod["containers"][0]["env"].append({"name": SCHEDULE_VARIABLE, "value": schedule})
    spec = {
        "schedule": schedule,
        "concurrencyPolicy": "Forbid",
        "startingDeadlineSeconds": starts_within,
        "successfulJobsHistoryLimit": _KEPT_JOBS,
        "failedJobsHistoryLimit": _KEPT_JOBS,
        "jobTemplate": {
            "metadata": {"labels": labels},
            "spec": {
                # Kubernetes must not retry a failed Job, because `run` decides in a later Job when to try again.
                "backoffLimit": 0,
                "activeDeadlineSeconds": longest // timedelta(seconds=1),
                "template": {"metadata": {"labels": {**options.pod_labels, **labels}}, "spec": pod},
            },
        },
    }
    return _object("batch/v1", "CronJob", _metadata(deployment, options, component), {"spec": spec})


def _archive(deployment: Deployment, options: PodOptions) -> KubernetesObject:
    """Return the Deployment for continuous archiving. It uses the `Recreate` strategy so that the old pod stops before
    the new pod starts.
    """
    labels = _labels(deployment.name, "archive")
    words = _words(deployment, ["backstay", "archive", "--cluster", deployment.cluster])
    pod: KubernetesObject = _pod(deployment, options, words) | {"restartPolicy": "Always"}
    # The archiver reads its configuration only at startup. This checksum makes Kubernetes replace the pod when the
    # configuration changes.
    annotations = {"checksum/configuration": hashlib.sha256(deployment.configuration.encode()).hexdigest()}
    if options.signing_key_secret:
        pod["containers"][0]["env"].append({"name": "BACKSTAY_SIGNING_KEY", "value": str(SIGNING_KEY)})
    spec = {
        "replicas": 1,
        "strategy": {"type": "Recreate"},
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": {**options.pod_labels, **labels}, "annotations": annotations}, "spec": pod},
    }
    metadata = _metadata(deployment, options, "archive")
    return _object("apps/v1", "Deployment", metadata, {"spec": spec})


def _security_context(deployment: Deployment, options: PodOptions) -> KubernetesObject:
    """Return the OpenShift SecurityContextConstraints that grant the privileges used by `pod_spec` to the agent's
    ServiceAccount only.
    """
    allowed = {
        "allowHostDirVolumePlugin": True,
        "allowHostIPC": False,
        "allowHostNetwork": True,
        "allowHostPID": False,
        "allowHostPorts": False,
        "allowPrivilegeEscalation": False,
        "allowPrivilegedContainer": False,
        "allowedCapabilities": ["DAC_OVERRIDE"],
        "defaultAddCapabilities": None,
        "fsGroup": {"type": "RunAsAny"},
        "priority": None,
        "readOnlyRootFilesystem": True,
        "requiredDropCapabilities": None,
        "runAsUser": {"type": "RunAsAny"},
        "seLinuxContext": {"type": "RunAsAny"},
        "seccompProfiles": ["runtime/default"],
        "supplementalGroups": {"type": "RunAsAny"},
        "users": [f"system:serviceaccount:{options.namespace}:{deployment.name}"],
        "volumes": ["configMap", "emptyDir", "hostPath", "secret"],
    }
    metadata = {key: value for key, value in _metadata(deployment, options).items() if key != "namespace"}
    return _object("security.openshift.io/v1", "SecurityContextConstraints", metadata, allowed)


def command_of(deployment: Deployment, options: PodOptions, role: str = "") -> list[str]:
    """Return the container's command as an argument list that runs without a shell. A non-empty `role` selects the
    maintenance metrics file.
    """
    words = _words(deployment, ["backstay", "run", "--once", "--cluster", deployment.cluster])
    if options.signing_key_secret:
        words += ["--signing-key", str(SIGNING_KEY)]
    if (file := deployment.metrics_file(is_maintainer=bool(role))) is not None:
        words += ["--metrics-file", str(file)]
    return words


def _words(deployment: Deployment, command: Sequence[str]) -> list[str]:
    """Return `command` with options for the configuration, state and scratch paths inside the container."""
    words = [*command, "--config", str(CONFIGURATION / "backstay.toml"), "--state-dir", str(deployment.state)]
    return [*words, "--scratch", str(SCRATCH)]


def _object(version: str, kind: str, metadata: KubernetesObject, rest: KubernetesObject) -> KubernetesObject:
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **rest}


def _labels(name: str, component: str = "agent") -> dict[str, str]:
    return {
        "app.kubernetes.io/name": "backstay",
        "app.kubernetes.io/instance": name,
        "app.kubernetes.io/component": component,
    }


def _metadata(deployment: Deployment, options: PodOptions, component: str = "agent") -> KubernetesObject:
    labels = _labels(deployment.name, component) | {"app.kubernetes.io/version": backstay.__version__}
    return {"name": deployment.name + _ENDINGS[component], "namespace": options.namespace, "labels": labels}
