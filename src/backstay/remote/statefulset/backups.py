"""Finds the backstay CronJob that backs up a StatefulSet. A recovery reuses the CronJob's image, backstay.toml and Secrets."""

import copy
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass

from backstay import errors
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.etcd.connection_options import Endpoint
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.workload import StatefulSet

_LABELS = {"app.kubernetes.io/name": "backstay", "app.kubernetes.io/component": "agent"}
_KEPT_SECONDS = 24 * 3600


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupCronJob:
    """A CronJob that backs up an etcd cluster. `cluster` and `endpoints` are read from its backstay.toml."""

    manifest: JsonObject
    cluster: str
    endpoints: tuple[str, ...]

    @property
    def template(self) -> JsonObject:
        """The CronJob's pod template."""
        return mapping(self.manifest, "spec", "jobTemplate", "spec", "template")

    @property
    def container(self) -> JsonObject:
        """The backstay container in the pod template."""
        return mapping(self.template["spec"]["containers"][0])


def find_cronjob(statefulset: StatefulSet) -> BackupCronJob | None:
    """Return the first backup CronJob in the namespace whose endpoints resolve to the pods of `statefulset`, or None."""
    for cronjob in _cronjobs(statefulset):
        if any(_leads_to(statefulset, url) for url in cronjob.endpoints):
            return cronjob
    return None


def start_backup(statefulset: StatefulSet, cronjob: BackupCronJob) -> str:
    """Start a Job that takes a backup immediately, and return a note for the report."""
    job = copy.deepcopy(mapping(cronjob.manifest, "spec", "jobTemplate"))
    job["metadata"]["generateName"] = f"{text(cronjob.manifest, 'metadata', 'name')}-now-"
    job["spec"]["ttlSecondsAfterFinished"] = _KEPT_SECONDS
    job["spec"]["backoffLimit"] = 3  # Allow retries because a scheduled backup may be in progress.
    job["spec"]["template"]["spec"]["containers"][0]["command"].append("--now")
    try:
        created = statefulset.send("POST", statefulset.path("jobs", group="batch"), job)
    except errors.BackstayError as problem:
        return f"could not start a new backup, so the next one will be taken by the CronJob: {problem}"
    log = suggest(READ_ONLY, "kubectl -n {} logs job/{}", statefulset.namespace, text(created, "metadata", "name"))
    return f"a new backup has started; run `{log}` to see the result"


def _cronjobs(statefulset: StatefulSet) -> Iterator[BackupCronJob]:
    for manifest in statefulset.api.collection(statefulset.path("cronjobs", group="batch")):
        if not _LABELS.items() <= mapping(manifest, "metadata", "labels").items():
            continue
        settings = statefulset.api.get(statefulset.path("configmaps", text(manifest, "metadata", "name")))
        try:
            command = manifest["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["command"]
            cluster = command[command.index("--cluster") + 1]
            endpoints = tomllib.loads(text(settings, "data", "backstay.toml"))["clusters"][cluster]["endpoints"]
        except LookupError, ValueError:
            continue  # A CronJob with an invalid configuration cannot be taking backups.
        yield BackupCronJob(manifest=manifest, cluster=cluster, endpoints=tuple(endpoints))


def _leads_to(statefulset: StatefulSet, url: str) -> bool:
    name, is_in_namespace, _ = Endpoint.parse(url).host.partition(f".{statefulset.namespace}.svc")
    if not is_in_namespace:
        return False
    if "." in name:
        return name.partition(".")[0] in statefulset.pod_names
    selector = mapping(statefulset.api.get(statefulset.path("services", name)), "spec", "selector")
    return bool(selector) and selector.items() <= mapping(statefulset.template, "metadata", "labels").items()
