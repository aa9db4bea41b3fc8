"""The Kubernetes objects of a source: a snapshot file, a data directory, a point of a repository, a running etcd.

    with open_objects(source) as objects:
        for each in objects.objects(Choice(objects.find("pods"), "default")):
            print(each.identity.name, each.json["status"])

`cluster` is the entry point; `release_detection` detects the prefixes and the release of a source. These modules only read the
source.
"""

from backstay.kube.objects.cluster import Choice, Objects, Settings, open_objects

__all__ = ["Choice", "Objects", "Settings", "open_objects"]
