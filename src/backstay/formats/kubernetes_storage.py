"""The first bytes of the keys and values that a Kubernetes API server stores in etcd. `kube.envelope` describes the values."""

from __future__ import annotations

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/")
"""The prefixes of the keys under which API servers store objects: the default of Kubernetes, and two prefixes of OpenShift."""
OBJECT_PREFIXES = tuple(
    b"%b%b/" % (prefix, resource)
    for prefix in KUBERNETES_PREFIXES
    for resource in b"namespaces ranges masterleases leases minions pods deployments configmaps secrets events".split()
)
"""Every cluster has keys below these prefixes. `/registry/` alone proves nothing: service registries use it too."""
PROTOBUF_MAGIC = b"k8s\x00"
CBOR_MAGIC = b"\xd9\xd9\xf7"
"""Tag 55799: CBOR follows."""
