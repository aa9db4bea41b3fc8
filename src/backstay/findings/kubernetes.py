"""Findings about Kubernetes objects, as reported by `kube audit`."""

from backstay.errors.findings import FindingKind, Severity

VERSION_UNREADABLE = FindingKind(
    "kube-version-unreadable",
    Severity.ERROR,
    "The target Kubernetes release (--target-version) cannot read objects stored in this API version. On that "
    "release, `kubectl get` can fail for the entire resource type.",
    "before upgrading Kubernetes, rewrite the objects so that the API server stores them in a newer API version",
)
NOT_SERVED = FindingKind(
    "kube-version-not-served",
    Severity.WARNING,
    "The target Kubernetes release (--target-version) no longer serves this API version, so manifests and clients "
    "that use it will fail.",
    "before upgrading, update the clients that use the old version, and rewrite the objects so that they are stored "
    "in a newer API version",
)
DEFINITION = FindingKind(
    "kube-definition-versions",
    Severity.ERROR,
    "Custom resources are stored in a version that their CustomResourceDefinition does not define, so they cannot be read.",
    "add the old version back to the CRD, rewrite the objects so that they are stored in the current version, and "
    "then remove the old version",
)
STORED_VERSIONS = FindingKind(
    "kube-stored-versions",
    Severity.WARNING,
    "A CustomResourceDefinition still lists older storage versions in its status, so you cannot remove these versions from its "
    "spec yet.",
    "rewrite the objects so that they are stored in the current version, then remove the older versions from "
    "status.storedVersions",
)

ORPHAN = FindingKind(
    "kube-orphan",
    Severity.WARNING,
    "These objects have an owner reference to an object that does not exist. The garbage collector normally deletes "
    "such objects unless they have another owner.",
    "to keep an object, remove the missing owner from its ownerReferences",
)
NO_NAMESPACE = FindingKind(
    "kube-no-namespace",
    Severity.WARNING,
    "Some objects belong to a namespace that does not exist, so they are easy to overlook.",
    "recreate the namespace. If you want to remove the objects, delete the namespace again afterwards",
)
NO_DEFINITION = FindingKind(
    "kube-no-definition",
    Severity.WARNING,
    "Some custom resources have no CustomResourceDefinition. They are not served by any API, and Kubernetes does not "
    "delete them from etcd.",
    "reapply the CustomResourceDefinition to make the objects accessible again, or delete their keys from etcd",
)
NO_VOLUME = FindingKind(
    "kube-no-volume",
    Severity.WARNING,
    "A volume binding is broken. Either a PersistentVolumeClaim refers to a volume that is missing or not in the "
    "Bound phase, or a PersistentVolume refers to a PVC that does not exist.",
    "locate the data in your storage backend before you delete anything; a volume with reclaim policy Retain can be rebound",
)
ENDING = FindingKind(
    "kube-deletion-hangs",
    Severity.NOTE,
    "Some objects were marked for deletion long ago but still exist. The usual cause is a finalizer that has not "
    "been removed.",
    "if an object has a finalizer, identify the responsible controller, and remove the finalizer only if that "
    "controller has been permanently removed. For a pod, also check that its node is running",
)

EXPIRED = FindingKind(
    "kube-certificate-expired",
    Severity.WARNING,
    "A certificate in a Secret has expired, so clients and servers will reject it.",
    "issue a new certificate. If the certificate is managed by cert-manager, delete the Secret so that cert-manager "
    "issues a new one",
)
EXPIRES = FindingKind(
    "kube-certificate-expires",
    Severity.NOTE,
    "A certificate in a Secret expires within a month.",
    "issue a new certificate before this one expires",
)

ENABLE_ENCRYPTION = (
    "enable encryption at rest: `backstay kube audit SOURCE{} --remedy encryption.yaml` generates an "
    "EncryptionConfiguration and prints the steps for applying it"
)
PLAIN = FindingKind(
    "kube-secret-plain",
    Severity.ERROR,
    "Secrets are stored in plain text, so anyone with access to etcd's data files or an unencrypted backup can read them.",
    ENABLE_ENCRYPTION.format(""),
)
NOT_REWRITTEN = FindingKind(
    "kube-not-encrypted",
    Severity.ERROR,
    "Encryption at rest is enabled for this resource, but objects that were written before it was enabled are still "
    "stored in plain text.",
    "rewrite the objects so that the API server encrypts them: kubectl get RESOURCE -A -o json | kubectl replace -f -",
)
PLAIN_PAST = FindingKind(
    "kube-plain-past",
    Severity.WARNING,
    "etcd's data files still contain unencrypted values from older revisions or deleted objects.",
    "compact etcd, defragment every member and delete older backups. Plaintext values can remain in the WAL until "
    "etcd purges its old WAL files",
)
STALE = FindingKind(
    "kube-stale-key",
    Severity.WARNING,
    "Some objects are still encrypted with an older key or provider, not with the one listed first in the "
    "EncryptionConfiguration.",
    "rewrite the objects before you remove the old key from the configuration: kubectl get RESOURCE -A -o json | "
    "kubectl replace -f -",
)
UNREADABLE = FindingKind(
    "kube-unreadable",
    Severity.ERROR,
    "These objects cannot be decrypted with any key in the EncryptionConfiguration. As long as these objects exist, "
    "list requests for the resource will fail.",
    "add the old key back to the EncryptionConfiguration, after the current key",
)
IDENTITY_FIRST = FindingKind(
    "kube-identity-first",
    Severity.ERROR,
    "New objects are stored in plain text because the resource's first provider in the EncryptionConfiguration is "
    "`identity`, which does not encrypt.",
    "move an encrypting provider, such as `secretbox`, to the top of the list, and move `identity` to the end",
)
SENSITIVE = FindingKind(
    "kube-sensitive-plain",
    Severity.WARNING,
    "Objects other than Secrets contain private keys or access tokens in plain text.",
    "move the keys and tokens into Secrets, or add the resource to the EncryptionConfiguration",
)

OUTSIDE = FindingKind(
    "kube-outside-prefix",
    Severity.NOTE,
    "Some etcd keys are outside the API server's prefix, so this etcd is probably shared with another application or "
    "cluster. Restoring etcd also restores these keys.",
    "if the keys belong to another API server, specify its prefix with --prefix",
)
BOOTSTRAP = FindingKind(
    "kube-bootstrap-data",
    Severity.WARNING,
    "k3s and RKE2 store the cluster's CA certificates and private keys in etcd, protected only by the server token. "
    "Anyone who has that token and an unencrypted backup can take control of the cluster.",
    "encrypt the backups, and do not store an unencrypted copy of the server token with them",
)
OTHER_NAME = FindingKind(
    "kube-other-name",
    Severity.ERROR,
    "An object's name differs from the name in its etcd key, so the value may have been forged or copied from "
    "another key. Encryption at rest with aescbc or secretbox does not prevent this.",
    "compare the object with an older backup and restore the correct version from that backup",
)
DAMAGED = FindingKind(
    "kube-undecodable",
    Severity.ERROR,
    "Some stored objects cannot be decoded. For example, a single corrupt pod causes `kubectl get pods` to fail in "
    "its namespace, and `kubectl get pods --all-namespaces` to fail as well.",
    "delete the corrupt object's key from etcd, then restore the object with `backstay kube restore BACKUP TYPE/NAME`",
)

OLD_KEY = FindingKind(
    "kube-old-kms-key",
    Severity.WARNING,
    "Some objects are still encrypted with an older key management service (KMS) key.",
    "rewrite the objects before you destroy the old key: kubectl get RESOURCE -A -o json | kubectl replace -f -",
)
