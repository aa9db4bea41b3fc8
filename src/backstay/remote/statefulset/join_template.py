"""Makes the StatefulSet controller create one pod whose etcd joins the existing cluster, without replacing any other
pod.

A pod's settings are immutable, so `--initial-cluster-state=existing` is temporarily added to the pod template. A
rolling update would then delete all pods and their data. Two rules prevent this even if the command is interrupted:

* The request that edits the template also sets the updateStrategy to OnDelete.
* The original updateStrategy is restored only when every pod has the template's revision.
"""

import json
import re
from collections.abc import Callable

from backstay import errors
from backstay.kube.api_server.client import MERGE_PATCH
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.pod_control import POD_SECONDS, POLL_SECONDS
from backstay.remote.statefulset.workload import DRY_RUN, REVISION, StatefulSet, words_of
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

REPLACING = "backstay/replacing"
"""The annotation that records, while a member is being replaced, the name of its pod and the settings to restore afterwards."""

_FLAG = "initial-cluster-state"
_VARIABLE = "ETCD_INITIAL_CLUSTER_STATE"
_FLAG_WITH_VALUE = re.compile(rf"""(-{_FLAG}[=\s\0]+["']?)(?:new|existing)\b""")
_FIELDS = ("command", "args", "env")
_ON_DELETE = {"type": "OnDelete", "rollingUpdate": None}
_CONFLICT = 409


def joining(container: JsonObject) -> JsonObject | None:
    """Return a copy of `container` with the initial cluster state set to `existing`, or None if a script or
    configuration file may set it.
    """
    line = "\0".join(words_of(container))
    variables = [one for one in mappings(container, "env") if one["name"] != _VARIABLE]
    if "-config-file" in line or _VARIABLE in line or any(one["name"] == "ETCD_CONFIG_FILE" for one in variables):
        return None
    if _FLAG not in line:
        return container | {"env": [*variables, {"name": _VARIABLE, "value": "existing"}]}
    edited, count = _FLAG_WITH_VALUE.subn(r"\1existing", line)
    if count != line.count(_FLAG):
        return None
    words = edited.split("\0")
    split = len(container.get("command", ()))
    parts = {"command": words[:split], "args": words[split:]}
    return container | {field: part for field, part in parts.items() if part}


def pod_in_replacement(statefulset: StatefulSet) -> str:
    """Return the name of the pod whose replacement is unfinished, or "" if there is none."""
    return text(_note_of(statefulset.manifest), "pod")


class JoinTemplate:
    """Applies the StatefulSet changes needed to replace `pod`. The methods are idempotent and may raise
    `ComponentStuck` or an API error.
    """

    def __init__(self, statefulset: StatefulSet, pod: str, clock: Clock) -> None:
        self._set = statefulset
        self._pod = pod
        self._clock = clock
        self._path = statefulset.path("statefulsets", statefulset.name, group="apps")

    def require_permissions(self) -> None:
        """Check permissions by applying the change as a dry run. Raises `ApiForbidden` if it is not allowed."""
        self._set.send("PATCH", self._path + DRY_RUN, self._editing(self._set.manifest))

    def hold(self) -> None:
        """Disable rolling updates and record that a replacement has started. Any template edit left by an interrupted
        replacement is reverted.
        """
        self.revert()

    def edit(self) -> None:
        """Edit the pod template so that newly created pods join the existing cluster."""
        self._change(self._editing)

    def revert(self) -> None:
        """Restore the original pod template. The new pod is labelled with that template's revision so that a later
        rolling update does not replace it.
        """
        manifest = self._observed()
        revision = text(_note_of(manifest), "revision")
        if revision and _revision_of(self._set.pod(self._pod)) == text(manifest, "status", "updateRevision"):
            self._set.send("PATCH", self._set.path("pods", self._pod), {"metadata": {"labels": {REVISION: revision}}})
        self._change(self._reverting)

    def release(self) -> tuple[str, ...]:
        """Finish replacing the pod by restoring the StatefulSet's original updateStrategy.

        If a rolling update would then delete any pods, the strategy is left as OnDelete and those pods are returned.
        """
        strategy = _strategy_of(self._set.read())
        manifest = self._change(self._releasing)
        is_back = text(manifest, "spec", "updateStrategy", "type") == strategy["type"]
        return () if is_back else self._outdated(manifest)

    def _holding(self, manifest: JsonObject, **more: object) -> JsonObject:
        note = _note_of(manifest) | {"pod": self._pod, "strategy": _strategy_of(manifest), **more}
        return {"metadata": {"annotations": {REPLACING: json.dumps(note)}}, "spec": {"updateStrategy": _ON_DELETE}}

    def _editing(self, manifest: JsonObject) -> JsonObject:
        container = self._container_in(manifest)
        edited = joining(container)
        if edited is None:
            raise errors.ComponentStuck(f"the pod template of {self._set} was modified during the recovery")
        if edited == container:
            return self._holding(manifest)
        revision = text(manifest, "status", "updateRevision")
        patch = self._holding(manifest, settings=_settings_of(container), revision=revision)
        return _with_container(patch, manifest, edited)

    def _reverting(self, manifest: JsonObject) -> JsonObject:
        patch = self._holding(manifest, settings=None, revision=None)
        settings = _note_of(manifest).get("settings")
        if settings is None:
            return patch
        container = self._container_in(manifest)
        # The settings have since been changed by someone else, so leave them as they are.
        if _settings_of(container) != joining(settings):
            return patch
        others = {field: value for field, value in container.items() if field not in _FIELDS}
        return _with_container(patch, manifest, others | settings)

    def _releasing(self, manifest: JsonObject) -> JsonObject:
        strategy = _strategy_of(manifest)
        if not self._outdated(manifest) or strategy["type"] == _ON_DELETE["type"]:
            return {"metadata": {"annotations": {REPLACING: None}}, "spec": {"updateStrategy": strategy}}
        # Some pods are still outdated. Keep the original update strategy in the annotation, so that it can be restored
        # once the last of them has been replaced.
        return {"metadata": {"annotations": {REPLACING: json.dumps({"strategy": strategy})}}, "spec": {}}

    def _outdated(self, manifest: JsonObject) -> tuple[str, ...]:
        wanted = text(manifest, "status", "updateRevision")
        return tuple(name for name in self._set.pod_names if _revision_of(self._set.pod(name)) != wanted)

    def _container_in(self, manifest: JsonObject) -> JsonObject:
        return next(one for one in _containers_of(manifest) if one["name"] == self._set.container["name"])

    def _change(self, patch_for: Callable[[JsonObject], JsonObject]) -> JsonObject:
        """Patch the StatefulSet, retrying on conflicts, and return it once the controller has observed the change."""
        for _ in poll(self._clock, timeout=POD_SECONDS, interval=POLL_SECONDS):
            manifest = self._observed()
            patch = patch_for(manifest)
            patch["metadata"]["resourceVersion"] = text(manifest, "metadata", "resourceVersion")
            answer = self._set.api.call("PATCH", self._path, patch, content_type=MERGE_PATCH)
            if answer.status != _CONFLICT:
                self._set.api.require(answer, "PATCH", self._path)
                return self._observed()
        raise errors.ComponentStuck(
            f"another client keeps modifying {self._set}", next_step="pause the controller or tool that manages it"
        )

    def _observed(self) -> JsonObject:
        """Return the StatefulSet once its controller has observed the latest generation."""
        for _ in poll(self._clock, timeout=POD_SECONDS, interval=POLL_SECONDS):
            manifest = self._set.read()
            if mapping(manifest, "status").get("observedGeneration") == manifest["metadata"].get("generation"):
                return manifest
        raise errors.ComponentStuck(
            f"Kubernetes has not processed the latest change to {self._set}",
            next_step="check that kube-controller-manager is running, then rerun the command",
        )


def _note_of(manifest: JsonObject) -> JsonObject:
    try:
        return mapping(json.loads(text(manifest, "metadata", "annotations", REPLACING)))
    except ValueError:
        return {}


def _strategy_of(manifest: JsonObject) -> JsonObject:
    """Return the updateStrategy that was in effect before the replacement."""
    present = mapping(manifest, "spec", "updateStrategy") or {"type": "RollingUpdate"}
    # Replacing a member sets the strategy to OnDelete. If it is anything else, the replacement has not started or an
    # operator has changed the strategy since, so use the current value.
    if present["type"] != _ON_DELETE["type"]:
        return present
    return mapping(_note_of(manifest), "strategy") or present


def _revision_of(pod: JsonObject | None) -> str:
    return text(pod, "metadata", "labels", REVISION)


def _settings_of(container: JsonObject) -> JsonObject:
    return {field: container[field] for field in _FIELDS if field in container}


def _containers_of(manifest: JsonObject) -> list[JsonObject]:
    return list(mappings(manifest, "spec", "template", "spec", "containers"))


def _with_container(patch: JsonObject, manifest: JsonObject, container: JsonObject) -> JsonObject:
    containers = [container if one["name"] == container["name"] else one for one in _containers_of(manifest)]
    return patch | {"spec": patch["spec"] | {"template": {"spec": {"containers": containers}}}}
