"""Finds keys outside the API server's prefix, objects that are stored under a wrong key, and values that cannot be decoded."""

import re
from collections.abc import Iterator

from backstay.errors.findings import Finding
from backstay.findings.kubernetes import BOOTSTRAP, DAMAGED, OTHER_NAME, OUTSIDE
from backstay.kube.audit.tally import Tallies
from backstay.kube.keys import COMPACTION_KEY
from backstay.kube.resources import SPECIAL
from backstay.kube.safe_access import text
from backstay.kube.values import KubernetesObject

_BOOTSTRAP = re.compile(rb"/bootstrap/[0-9a-f]{12}\Z")
_KNOWN = re.compile(rb"(?:k3s|rke2)/|/bootstrap/")


class KeyChecks:
    """Checks etcd keys and verifies that each value matches its key."""

    def __init__(self) -> None:
        self._outside, self._names, self._damaged = Tallies(), Tallies(), Tallies()
        self._bootstrap: list[str] = []

    def add(self, obj: KubernetesObject) -> None:
        """Check a key and its value."""
        identity = obj.identity
        shown = obj.key.decode("utf-8", "backslashreplace")
        if _BOOTSTRAP.match(obj.key):
            self._bootstrap.append(shown)
        elif not identity.name and obj.key != COMPACTION_KEY and not _KNOWN.match(obj.key):
            self._outside.add(shown.lstrip("/").partition("/")[0] or "/", shown)
        if obj.problem is not None and obj.problem.code in ("damaged", "no-object") and identity.name:
            self._damaged.add(identity.group_resource, f"{shown} ({obj.problem.text})")
        elif obj.json is not None and identity.name and identity.resource not in SPECIAL:
            metadata = obj.json.get("metadata")
            name, namespace = text(metadata, "name"), text(metadata, "namespace")
            if (name, namespace) != (identity.name, identity.namespace):
                self._names.add(identity.group_resource, f"{shown} is named {namespace}/{name}")

    def findings(self) -> Iterator[Finding]:
        for key in self._bootstrap:
            yield BOOTSTRAP.at(
                key,
                "this etcd key contains all of the cluster's certificates and private keys, protected only by the "
                "server token",
            )
        for resource, tally in self._damaged.by_subject.items():
            yield DAMAGED.at(resource, f"{tally.count} cannot be decoded: {tally}")
        for resource, tally in self._names.by_subject.items():
            yield OTHER_NAME.at(
                resource, f"object names do not match their etcd keys ({tally.count} in total): {tally}"
            )
        for start, tally in self._outside.by_subject.items():
            yield OUTSIDE.at(start, f"keys outside the API server's prefix: {tally.count} ({tally})")
