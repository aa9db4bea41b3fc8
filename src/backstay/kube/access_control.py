"""Identifies the kinds of objects that grant access or intercept requests, which must not be restored unintentionally."""

from backstay.kube.helm import revision_of
from backstay.kube.values import Identity, KubernetesObject

_RBAC = "rbac.authorization.k8s.io"
_NAMED_ONLY_GROUPS = ("admissionregistration.k8s.io", "apiregistration.k8s.io")
_CREDENTIALS = ("secrets", "serviceaccounts")


def requires_name(identity: Identity) -> bool:
    """Check whether the object is a role binding, webhook configuration, admission policy or APIService.

    If such an object is outside the selection, it is only restored when the user specifies it by name.
    """
    is_binding = identity.group == _RBAC and identity.resource.endswith("rolebindings")
    return is_binding or identity.group in _NAMED_ONLY_GROUPS


def grants_access(obj: KubernetesObject) -> bool:
    """Check whether deleting the object would revoke access. Helm release records are excluded, because they are
    Secrets that do not grant access.
    """
    identity = obj.identity
    return identity.group == _RBAC or (identity.group_resource in _CREDENTIALS and not revision_of(obj.json))
