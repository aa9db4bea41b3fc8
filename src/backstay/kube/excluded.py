"""Matches the objects that the user has excluded with `--exclude`."""

from typing import NamedTuple

from backstay.kube.values import Identity


class Excluded(NamedTuple):
    """A set of excluded (type, name) pairs, such as (`deployments.apps`, `web`). An empty name matches all objects of
    the type.

    Names match in every namespace. Excluding a Namespace by name also excludes the objects in it.
    """

    names: frozenset[tuple[str, str]] = frozenset()

    def has(self, identity: Identity) -> bool:
        """Check whether the object is excluded."""
        resource = identity.group_resource
        is_named = (resource, "") in self.names or (resource, identity.name) in self.names
        return is_named or (bool(identity.namespace) and ("namespaces", identity.namespace) in self.names)


NOTHING = Excluded()
