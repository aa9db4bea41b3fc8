"""Reads etcd's quota from the Pods in which etcd runs. So an old backup shows the quota of its time."""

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
    """The quota in bytes; 0 if it is switched off, None if `objects` have no Pod with an etcd."""
    return next((found for pod in _pods(objects) if (found := _quota(pod)) is not None), None)


def _pods(objects: Objects) -> Iterator[JsonObject]:
    """The Pods whose names begin with `etcd`, in the namespaces of the control plane."""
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
