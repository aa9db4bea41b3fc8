"""The objects that a user leaves out with --exclude."""

from typing import NamedTuple

from backstay.kube.values import Identity


class Excluded(NamedTuple):
    """Pairs of a type (`deployments.apps`) and a name, which is empty for all objects of the type.

    A name counts in every namespace. A named Namespace includes the objects in it.
    """

    names: frozenset[tuple[str, str]] = frozenset()

    def has(self, identity: Identity) -> bool:
        """Whether the object is excluded."""
        resource = identity.group_resource
        is_named = (resource, "") in self.names or (resource, identity.name) in self.names
        return is_named or (bool(identity.namespace) and ("namespaces", identity.namespace) in self.names)


NOTHING = Excluded()
