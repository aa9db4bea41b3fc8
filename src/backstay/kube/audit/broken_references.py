"""Finds broken references between objects (owners, namespaces, CRDs and volumes), and deletions that are stuck.

The garbage collector deletes objects whose owner UID does not exist, so a careless restore can lose the objects that it
has just restored.
"""

from collections.abc import Collection, Iterator
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay.errors.findings import Finding
from backstay.findings.kubernetes import ENDING, NO_DEFINITION, NO_NAMESPACE, NO_VOLUME, ORPHAN
from backstay.kube.audit.tally import Tallies
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import KubernetesObject

_MAX_WAIT = timedelta(hours=1)
_UID_BYTES = 16
_UID_PARTS = [8, 4, 4, 4, 12]


class _Owner(NamedTuple):
    """An owner from `ownerReferences` and its dependent objects, grouped by resource."""

    name: str
    owned: Tallies


class _Uids:
    """A compact set for millions of UIDs. Each UID in the API server's format takes only 16 bytes."""

    def __init__(self) -> None:
        self._usual = bytearray()
        self._others: set[str] = set()

    def add(self, uid: str) -> None:
        usual = _bytes_of(uid)
        if usual:
            self._usual += usual
        else:
            self._others.add(uid)

    def missing(self, uids: Collection[str]) -> set[str]:
        """Return the UIDs in `uids` that are not in the set."""
        wanted = {_bytes_of(uid) or uid: uid for uid in uids if uid not in self._others}
        for offset in range(0, len(self._usual), _UID_BYTES):
            wanted.pop(bytes(self._usual[offset : offset + _UID_BYTES]), None)
        return set(wanted.values())


def _bytes_of(uid: str) -> bytes:
    parts = uid.split("-")
    try:
        found = bytes.fromhex("".join(parts)) if uid.islower() and list(map(len, parts)) == _UID_PARTS else b""
    except ValueError:
        return b""
    return found if len(found) == _UID_BYTES else b""


class Relations:
    """Checks the references between objects once all objects have been added.

    Also reports deletions that began more than an hour before `now` and have not finished.
    """

    def __init__(self, now: datetime) -> None:
        self._before = (now - _MAX_WAIT).strftime("%Y-%m-%dT%H:%M:%SZ")
        self._uids = _Uids()
        self._owners: dict[str, _Owner] = {}
        self._namespaces: set[str] = set()
        self._in_namespaces = Tallies()
        self._defined: set[str] = set()
        self._custom = Tallies()
        self._claims: dict[str, str] = {}
        self._volumes: dict[str, tuple[str, str]] = {}
        self._claim_uids: dict[str, str] = {}
        self._ending = Tallies()

    def add(self, obj: KubernetesObject) -> None:
        """Record an object and its references."""
        identity, json = obj.identity, obj.json
        if not identity.resource or json is None:
            return
        metadata = mapping(json, "metadata")
        name = f"{identity.namespace}/{identity.name}" if identity.namespace else identity.name
        uid = text(metadata, "uid")
        self._uids.add(uid)
        for owner in mappings(metadata, "ownerReferences"):
            whose = f"{text(owner, 'kind')} {text(owner, 'name')}"
            known = self._owners.setdefault(text(owner, "uid"), _Owner(whose, Tallies()))
            known.owned.add(identity.group_resource, f"{identity} of {whose}")
        deleted = text(metadata, "deletionTimestamp")
        if deleted and deleted < self._before:
            self._ending.add(identity.group_resource, name)
        if identity.namespace:
            self._in_namespaces.add(identity.namespace, str(identity))
        if identity.resource == "namespaces" and not identity.group:
            self._namespaces.add(identity.name)
        elif identity.resource == "customresourcedefinitions":
            self._defined.add(identity.name)
        elif (
            "." in identity.group
            and not identity.group.endswith("k8s.io")
            and text(json, "apiVersion").startswith(identity.group)
        ):
            self._custom.add(identity.group_resource, name)
        elif identity.resource == "persistentvolumeclaims" and text(json, "status", "phase") == "Bound":
            self._claims[name] = text(json, "spec", "volumeName")
            self._claim_uids[name] = uid
        elif identity.resource == "persistentvolumes" and text(json, "status", "phase") == "Bound":
            claim = mapping(json, "spec", "claimRef")
            self._volumes[identity.name] = f"{text(claim, 'namespace')}/{text(claim, 'name')}", text(claim, "uid")

    def findings(self) -> Iterator[Finding]:
        orphans = Tallies()
        missing = self._uids.missing(self._owners)
        for uid, owner in self._owners.items():
            if uid in missing:
                orphans.add_all(owner.owned)
        for subject, tally in orphans.by_subject.items():
            yield ORPHAN.at(subject, f"{tally.count} whose owner does not exist: {tally}")
        for namespace, tally in self._in_namespaces.by_subject.items():
            if namespace not in self._namespaces and self._namespaces:
                yield NO_NAMESPACE.at(
                    namespace,
                    f"this namespace does not exist, but etcd still contains objects that belong to it ({tally.count} "
                    f"in total): {tally}",
                )
        for resource, tally in self._custom.by_subject.items():
            if resource not in self._defined:
                yield NO_DEFINITION.at(resource, f"{tally.count} without a CustomResourceDefinition: {tally}")
        for claim, volume in self._claims.items():
            if volume and volume not in self._volumes:
                yield NO_VOLUME.at(
                    f"persistentvolumeclaims {claim}",
                    f"bound to the PersistentVolume {volume}, which does not exist or is not bound",
                )
        for volume, (claim, uid) in self._volumes.items():
            if self._claim_uids.get(claim) != uid:
                yield NO_VOLUME.at(
                    f"persistentvolumes {volume}",
                    f"bound to the PVC {claim}, which was deleted; any PVC that now has this name is a different object",
                )
        for resource, tally in self._ending.by_subject.items():
            yield ENDING.at(
                resource,
                f"objects that were marked for deletion long ago still exist ({tally.count} in total): {tally}",
            )
