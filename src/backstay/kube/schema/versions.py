"""Determine which API versions a Kubernetes release serves, and which it can still read from etcd.

After a version is removed from the API, the API server can still read and convert stored objects of that version for a
few more releases.
"""

from backstay.kube.release import Release
from backstay.kube.schema.table import message_name, shipped_table

_REMOVED: dict[Release, str] = {
    Release(1, 16): "apps/v1beta1 apps/v1beta2 extensions/v1beta1:Deployment extensions/v1beta1:DaemonSet "
    "extensions/v1beta1:ReplicaSet extensions/v1beta1:NetworkPolicy",
    Release(1, 22): "admissionregistration.k8s.io/v1beta1:ValidatingWebhookConfiguration "
    "admissionregistration.k8s.io/v1beta1:MutatingWebhookConfiguration apiregistration.k8s.io/v1beta1 "
    "certificates.k8s.io/v1beta1:CertificateSigningRequest coordination.k8s.io/v1beta1:Lease networking.k8s.io/v1beta1:Ingress "
    "networking.k8s.io/v1beta1:IngressClass extensions/v1beta1:Ingress rbac.authorization.k8s.io/v1beta1 "
    "rbac.authorization.k8s.io/v1alpha1 scheduling.k8s.io/v1beta1:PriorityClass storage.k8s.io/v1beta1:CSIDriver "
    "storage.k8s.io/v1beta1:CSINode storage.k8s.io/v1beta1:StorageClass storage.k8s.io/v1beta1:VolumeAttachment",
    Release(
        1, 25
    ): "autoscaling/v2beta1 batch/v1beta1 discovery.k8s.io/v1beta1 events.k8s.io/v1beta1 node.k8s.io/v1beta1 "
    "policy/v1beta1",
    Release(1, 26): "autoscaling/v2beta2 flowcontrol.apiserver.k8s.io/v1beta1",
    Release(1, 27): "storage.k8s.io/v1beta1:CSIStorageCapacity",
    Release(1, 29): "flowcontrol.apiserver.k8s.io/v1beta2",
    Release(1, 32): "flowcontrol.apiserver.k8s.io/v1beta3",
    Release(1, 34): "admissionregistration.k8s.io/v1beta1:ValidatingAdmissionPolicy "
    "admissionregistration.k8s.io/v1beta1:ValidatingAdmissionPolicyBinding",
    Release(1, 37): "networking.k8s.io/v1beta1:IPAddress networking.k8s.io/v1beta1:ServiceCIDR "
    "storage.k8s.io/v1beta1:VolumeAttributesClass",
    Release(1, 38): "resource.k8s.io/v1beta1",
    Release(1, 39): "resource.k8s.io/v1beta2:ResourceClaim resource.k8s.io/v1beta2:ResourceClaimTemplate "
    "resource.k8s.io/v1beta2:ResourceSlice resource.k8s.io/v1beta2:DeviceClass "
    "coordination.k8s.io/v1beta1:LeaseCandidate",
    Release(1, 40): "admissionregistration.k8s.io/v1beta1:MutatingAdmissionPolicy "
    "admissionregistration.k8s.io/v1beta1:MutatingAdmissionPolicyBinding storagemigration.k8s.io/v1beta1 "
    "certificates.k8s.io/v1beta1:ClusterTrustBundle certificates.k8s.io/v1beta1:PodCertificateRequest",
    Release(1, 42): "resource.k8s.io/v1beta2:DeviceTaintRule",
}
"""The API versions and individual kinds that are no longer served, keyed by the release that removes them."""

_LAST = {word: release for release, words in _REMOVED.items() for word in words.split()}


def is_served(api_version: str, kind: str, release: Release) -> bool:
    """Check that this API version and kind are not removed in `release`. Types that are not built into Kubernetes are
    assumed to be served.
    """
    removed = _LAST.get(api_version) or _LAST.get(f"{api_version}:{kind}")
    return (removed is None or release < removed) and is_readable(api_version, kind, release)


def is_readable(api_version: str, kind: str, release: Release) -> bool:
    """Check that `release` is not too new to read objects of this type.

    Unknown types are treated as readable, because the decoder reports them separately.
    """
    message = shipped_table().find(message_name(api_version, kind))
    return message is None or message.until is None or message.until >= release
