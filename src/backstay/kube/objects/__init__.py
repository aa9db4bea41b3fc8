"""Read-only access to the Kubernetes objects in a snapshot file, a data directory, a backup or a running etcd.

    with open_objects(source) as objects:
        for each in objects.objects(Choice(objects.find("pods"), "default")):
            print(each.identity.name, each.json["status"])

The `cluster` module is the entry point. `release_detection` detects a source's key prefixes and Kubernetes release.
"""

from backstay.kube.objects.cluster import Choice, Objects, Settings, open_objects

__all__ = ["Choice", "Objects", "Settings", "open_objects"]
