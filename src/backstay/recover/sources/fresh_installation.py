"""Detects the data of an unused cluster that `kubeadm init` has just created."""

import re

from backstay.history.fingerprint import Fingerprint, KeyKind, key_hash, kind_of
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import OpenedStore
from backstay.sources.source import NEWEST
from backstay.sources.stored import StoredSource

KUBEADM_CONFIG = b"/registry/configmaps/kube-system/kubeadm-config"
_NODES = b"/registry/minions/"
_CREATED_BY_KUBEADM = re.compile(
    rb"""/registry/(
        configmaps/kube-public/cluster-info
        | configmaps/kube-system/(kubeadm-config|kubelet-config(-[\d.]+)?|kube-proxy|coredns)
        | secrets/kube-system/(bootstrap-token-[a-z0-9]{6}|kubeadm-certs)
        | (deployments|replicasets)/kube-system/coredns(-[a-z0-9]+)?
        | (daemonsets|controllerrevisions)/kube-system/kube-proxy(-[a-z0-9]+)?
        | (services/specs|services/endpoints|endpointslices)/kube-system/kube-dns(-[a-z0-9]+)?
    )""",
    re.VERBOSE,
)
"""The objects that kubeadm creates in addition to those that every control plane creates."""
_ALSO_OF_USERS = re.compile(rb"/registry/((cluster)?role(binding)?s|priorityclasses|pods)/")
"""The resource types that are classified as control-plane data when etcd states are compared, although users can also
create objects of these types.
"""
_BUILT_IN_NAME = re.compile(
    rb"""(system:|kubeadm:|system-|coredns-|kube-proxy-).+
    | admin | edit | view | cluster-admin | kube-proxy | extension-apiserver-authentication-reader""",
    re.VERBOSE,
)
_MOST_OBJECTS = 50
_USERS = (KeyKind.USER, KeyKind.USER_EXPIRING)


def may_be_fresh(state: Fingerprint) -> bool:
    """Check whether `state` could be a fresh installation, so that reading its keys with `is_fresh` is worthwhile."""
    keys = state.keys
    return keys is not None and keys.count(*_USERS) <= _MOST_OBJECTS and key_hash(KUBEADM_CONFIG) in keys.hashes


def is_fresh(store: OpenedStore) -> bool:
    """Check whether `store` contains only what `kubeadm init` creates. A cluster that a worker node has joined is
    considered to be in use.
    """
    names = [member.name.encode() for member in members_of(store)]
    control_plane = {_NODES + name for name in names}
    static_pod_endings = tuple(b"-" + name for name in names)
    for key, _, _, _, lease, _ in StoredSource(store).key_fields(NEWEST):
        if key.startswith(_NODES) and key not in control_plane:
            return False
        if kind_of(key, lease) in _USERS and not _CREATED_BY_KUBEADM.fullmatch(key):
            return False
        is_static_pod = key.startswith(b"/registry/pods/") and key.endswith(static_pod_endings)
        if _ALSO_OF_USERS.match(key) and not is_static_pod and not _BUILT_IN_NAME.fullmatch(key.rpartition(b"/")[2]):
            return False
    return True
