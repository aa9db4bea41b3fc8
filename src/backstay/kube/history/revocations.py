"""Identify roles, bindings, ServiceAccounts and Secrets that were deleted just before an incident. These deletions are
treated as deliberate revocations of access, not as part of the incident.
"""

from collections.abc import Sequence

from backstay.kube.access_control import grants_access
from backstay.kube.export.references import Reference
from backstay.kube.history.accidents import Accident, accidents, deletions_around
from backstay.kube.history.losses import Loss, Losses
from backstay.kube.values import Identity
from backstay.text.values import Revision


def revoked_before(accident: Accident, nearby: Sequence[Loss] = ()) -> frozenset[Reference]:
    """Return the objects that were probably deleted on purpose to revoke access. These are the roles, bindings,
    ServiceAccounts and Secrets that were deleted before any other object in the incident.

    `nearby` contains the deletions across the whole cluster at about the same time. If the incident affected only
    objects that grant access, the user must want to restore those objects, so the result is empty.
    """
    # If the user specified a namespace, include all of the objects in it.
    scope = accident.first.losses
    contents = [loss for loss in nearby if scope.is_named(_namespace_of(loss.object.identity))]
    others = [loss.revision for loss in (*accident.versions.values(), *contents) if not grants_access(loss.object)]
    if not others:
        return frozenset()
    start = min(others)
    deletions = sorted((*accident.deletions.values(), *nearby), key=lambda loss: loss.revision)
    last_deletions = {loss.object.key: loss for loss in deletions}
    return frozenset(
        Reference.to(loss.object.identity)
        for loss in last_deletions.values()
        if loss.revision < start and grants_access(loss.object)
    )


def revoked_after(losses: Losses, revision: Revision) -> frozenset[Reference]:
    """Return the access-granting objects, such as role bindings, that were deleted just before the first incident after
    `revision`.
    """
    found = list(accidents(losses.after(revision)))
    if not found:
        return frozenset()
    return revoked_before(found[-1], deletions_around(found[-1], losses.everywhere().after(revision)))


def _namespace_of(identity: Identity) -> Identity:
    return Identity("", "v1", "namespaces", "Namespace", "", identity.namespace)
