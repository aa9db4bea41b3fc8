"""Read etcd's storage quota from the etcd pod specs, so that an old backup reports the quota that applied when it was taken."""

import json
from collections.abc import Iterator

from backstay.host.discovery import etcd_flags
from backstay.host.discovery.pod_manifest import read_pod
from backstay.kube.objects.cluster import Objects
from backstay.kube.values import JsonObject
from backstay.sources.selection import Selection
from backstay.store.quota import quota_in

_NAMESPACES = ("kube-system", "openshift-etcd")
_PROGRAM = "etcd"


def quota_in_pods(objects: Objects) -> int | None:
    """Return etcd's quota in bytes, 0 if the quota is disabled, or None if `objects` does not contain an etcd pod."""
    return next((found for pod in _pods(objects) if (found := _quota(pod)) is not None), None)


def _pods(objects: Objects) -> Iterator[JsonObject]:
    """Yield the pods in the control-plane namespaces whose names start with `etcd`."""
    resource = objects.layout.resources.find("pods")
    assert resource is not None, "every release has Pods"
    for prefix in objects.layout.prefixes:
        for namespace in _NAMESPACES:
            directory = objects.layout.directory(resource, namespace, prefix=prefix)
            for item in objects.source.items(Selection(directory + _PROGRAM.encode()), objects.settings.at):
                if (found := objects.decode(item).json) is not None:
                    yield found


def _quota(pod: JsonObject) -> int | None:
    try:
        container = read_pod(json.dumps(pod)).container_of(_PROGRAM)
    except ValueError:
        return None
    words = container.arguments_of(_PROGRAM)
    if words is None:
        return None
    return quota_in({**etcd_flags.of_variables(container.variables), **etcd_flags.of_words(words)})
