"""The kinds of objects that grant access or intercept requests, which a restore must not bring back by accident."""

from backstay.kube.helm import revision_of
from backstay.kube.values import Identity, KubernetesObject

_RBAC = "rbac.authorization.k8s.io"
_NAMED_ONLY_GROUPS = ("admissionregistration.k8s.io", "apiregistration.k8s.io")
_CREDENTIALS = ("secrets", "serviceaccounts")


def requires_name(identity: Identity) -> bool:
    """Check whether the object is a role binding, webhook configuration, admission policy or APIService.

    Outside the selection, such an object is restored only if the user specifies its name.
    """
    is_binding = identity.group == _RBAC and identity.resource.endswith("rolebindings")
    return is_binding or identity.group in _NAMED_ONLY_GROUPS


def grants_access(obj: KubernetesObject) -> bool:
    """Check whether deleting the object is a way to revoke access. Helm's release records are Secrets, but grant nothing."""
    identity = obj.identity
    return identity.group == _RBAC or (identity.group_resource in _CREDENTIALS and not revision_of(obj.json))
