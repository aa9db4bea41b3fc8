"""Findings about Kubernetes objects, as reported by `kube audit`."""

from backstay.errors.findings import FindingKind, Severity

VERSION_UNREADABLE = FindingKind(
    "kube-version-unreadable",
    Severity.ERROR,
    "The Kubernetes release in --target-version cannot read objects that are stored in this API version: on that release, "
    "`kubectl get` can fail for the whole resource type.",
    "before the upgrade, write the objects again, so that the API server stores them in a newer version",
)
NOT_SERVED = FindingKind(
    "kube-version-not-served",
    Severity.WARNING,
    "The Kubernetes release in --target-version no longer serves this API version, so manifests and clients that use this "
    "version fail.",
    "update the clients that use the old version, and write the objects again before the upgrade, so that they are stored in a "
    "newer version of their kind",
)
DEFINITION = FindingKind(
    "kube-definition-versions",
    Severity.ERROR,
    "Custom objects are stored in a version that their CustomResourceDefinition does not have: they cannot be read.",
    "add the old version to the definition again; write the objects again, so that they are stored in the current version; "
    "then remove the old version",
)
STORED_VERSIONS = FindingKind(
    "kube-stored-versions",
    Severity.WARNING,
    "A CustomResourceDefinition still lists older storage versions in its status, so you cannot remove these versions from its "
    "spec yet.",
    "write the objects again, so that they are stored in the current version; then remove the older versions from "
    "status.storedVersions",
)

ORPHAN = FindingKind(
    "kube-orphan",
    Severity.WARNING,
    "The ownerReferences of these objects list an owner that does not exist. The garbage collector normally deletes such an "
    "object, unless it has another owner.",
    "to keep an object, remove the missing owner from its ownerReferences",
)
NO_NAMESPACE = FindingKind(
    "kube-no-namespace",
    Severity.WARNING,
    "Objects are in a namespace that does not exist, so they are easy to overlook.",
    "create the namespace again. To get rid of the objects, delete the namespace afterwards, which deletes them too",
)
NO_DEFINITION = FindingKind(
    "kube-no-definition",
    Severity.WARNING,
    "Custom objects have no CustomResourceDefinition: no API serves them, and Kubernetes does not delete them from etcd.",
    "apply the CustomResourceDefinition again to get the objects back, or delete their keys in etcd",
)
NO_VOLUME = FindingKind(
    "kube-no-volume",
    Severity.WARNING,
    "A PersistentVolumeClaim refers to a volume that is missing, or that is not in the phase Bound. Or a PersistentVolume refers "
    "to a claim that does not exist.",
    "find the data in your storage before you delete anything; a volume with the reclaim policy Retain can be bound again",
)
ENDING = FindingKind(
    "kube-deletion-hangs",
    Severity.NOTE,
    "Objects were deleted long ago but still exist. Usually a finalizer has not been removed.",
    "if an object has a finalizer, find the controller that owns the finalizer; remove the finalizer only if that controller is "
    "gone for good. For a pod, also check that its node is running",
)

EXPIRED = FindingKind(
    "kube-certificate-expired",
    Severity.WARNING,
    "A certificate in a Secret has expired: clients and servers reject it.",
    "issue a new certificate. If cert-manager manages the certificate, delete the Secret: cert-manager then issues a new one",
)
EXPIRES = FindingKind(
    "kube-certificate-expires",
    Severity.NOTE,
    "A certificate in a Secret expires within a month.",
    "issue a new certificate before this one expires",
)

ENABLE_ENCRYPTION = (
    "encrypt at rest: `backstay kube audit SOURCE{} --remedy encryption.yaml` writes an EncryptionConfiguration and "
    "prints the steps to use it"
)
PLAIN = FindingKind(
    "kube-secret-plain",
    Severity.ERROR,
    "Secrets are stored in plain text: anyone who can read etcd's files or an unencrypted backup can read these Secrets.",
    ENABLE_ENCRYPTION.format(""),
)
NOT_REWRITTEN = FindingKind(
    "kube-not-encrypted",
    Severity.ERROR,
    "The EncryptionConfiguration encrypts this resource, but objects that were written earlier are still in plain text.",
    "write the objects again, so that the API server encrypts them: kubectl get RESOURCE -A -o json | kubectl replace -f -",
)
PLAIN_PAST = FindingKind(
    "kube-plain-past",
    Severity.WARNING,
    "etcd's files still contain unencrypted values, from older revisions or from deleted objects.",
    "compact the history of etcd, defragment every member, and delete older backups. Plain values can stay in etcd's "
    "write-ahead log until etcd deletes its old log files",
)
STALE = FindingKind(
    "kube-stale-key",
    Severity.WARNING,
    "Objects are still encrypted with an older key or provider, not with the first one in the EncryptionConfiguration.",
    "before you remove the old key from the configuration, write the objects again: kubectl get RESOURCE -A -o json | "
    "kubectl replace -f -",
)
UNREADABLE = FindingKind(
    "kube-unreadable",
    Severity.ERROR,
    "No key in the EncryptionConfiguration decrypts these objects: the API server cannot list the resource while they exist.",
    "add the old key to the EncryptionConfiguration again, after the current key",
)
IDENTITY_FIRST = FindingKind(
    "kube-identity-first",
    Severity.ERROR,
    "In the EncryptionConfiguration, the first provider for a resource is `identity`, which does not encrypt. So new objects of "
    "that resource are stored in plain text.",
    "move an encrypting provider, such as `secretbox`, to the top of the list, and `identity` to the end",
)
SENSITIVE = FindingKind(
    "kube-sensitive-plain",
    Severity.WARNING,
    "Objects other than Secrets hold private keys or access tokens in plain text.",
    "move the keys and tokens into Secrets, or add the resource to the EncryptionConfiguration",
)

OUTSIDE = FindingKind(
    "kube-outside-prefix",
    Severity.NOTE,
    "Some keys are outside the API server's prefix: another program or another cluster probably uses this etcd too. A restore of "
    "etcd also restores these keys.",
    "if the keys belong to another API server, specify its prefix with --prefix",
)
BOOTSTRAP = FindingKind(
    "kube-bootstrap-data",
    Severity.WARNING,
    "k3s and RKE2 store the cluster's certificate authorities and their keys in etcd, protected only by the server token: "
    "anyone with that token and an unencrypted backup controls the cluster.",
    "encrypt the backups; do not keep an unencrypted copy of the server token beside them",
)
OTHER_NAME = FindingKind(
    "kube-other-name",
    Severity.ERROR,
    "An object's name differs from the name in its etcd key: somebody may have copied the value from another key, or forged "
    "it. Encryption at rest with aescbc or secretbox does not prevent such copies.",
    "compare the object with an older backup, and restore the right object from that backup",
)
DAMAGED = FindingKind(
    "kube-undecodable",
    Severity.ERROR,
    "Some stored objects cannot be decoded. One damaged Pod, for example, makes `kubectl get pods` fail in the namespace of "
    "that Pod. `kubectl get pods --all-namespaces` then fails too.",
    "delete the key of the damaged object in etcd, then restore the object with `backstay kube restore BACKUP TYPE/NAME`",
)

OLD_KEY = FindingKind(
    "kube-old-kms-key",
    Severity.WARNING,
    "Objects are still encrypted with an older key of the key-management service (KMS).",
    "before you destroy the old key, write the objects again: kubectl get RESOURCE -A -o json | kubectl replace -f -",
)
