"""Errors about Kubernetes objects in etcd and their encryption at rest."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

ENCRYPTION_CONFIG_INVALID = declare(
    "encryption-config-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "The EncryptionConfiguration, or another file with encryption keys, is invalid.",
    "correct the file; for Kubernetes, --encryption-config needs the same file as the API server's "
    "--encryption-provider-config",
)
ENCRYPTION_KEYS_LOST = declare(
    "encryption-keys-lost",
    ExitStatus.REFUSED,
    Side.YOU,
    "The EncryptionConfiguration that backstay would write lacks keys with which stored objects are encrypted. With that file, "
    "the API server could not read these objects.",
    "add --encryption-config with the file that the API server uses now: backstay then copies its keys into the new file",
)
KMS_PLUGIN_FAILED = declare(
    "kms-plugin-failed",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The key-management (KMS) plugin did not decrypt a key: the plugin does not listen at its socket, or refused the request.",
    "check that the plugin runs on this host. The `kube` commands take another socket with --kms-socket, or decrypt without the "
    "plugin if you give them --kms-keys FILE",
)
KMS_KEY_MISSING = declare(
    "kms-key-missing",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "A value is encrypted with a key of a key-management service (KMS), and backstay does not have that key.",
    "name the socket of the KMS plugin with --kms-socket, or add --kms-keys with a file that has the key",
)
OBJECT_NOT_FOUND = declare(
    "object-not-found",
    ExitStatus.ERROR,
    Side.YOU,
    "The Kubernetes object does not exist in the source at the revision that was read.",
    "list the objects with `backstay kube get SOURCE TYPE -A`",
)
OBJECT_UNREADABLE = declare(
    "object-unreadable",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The object exists, but its value cannot be decoded: it is encrypted at rest, damaged, or not a Kubernetes object.",
    "if the value is encrypted, add --encryption-config with the API server's EncryptionConfiguration; `backstay get SOURCE KEY "
    "--show-secrets` shows the stored bytes",
)
RESOURCE_UNKNOWN = declare(
    "resource-unknown",
    ExitStatus.USAGE,
    Side.YOU,
    "The source has no resource type with that name: neither Kubernetes nor a CustomResourceDefinition defines the type.",
    "write the type as for kubectl: pods, deploy, deployments.apps; `backstay kube counts SOURCE` lists the kinds",
)
API_UNREACHABLE = declare(
    "api-unreachable",
    ExitStatus.STORAGE,
    Side.YOU,
    "The API server does not answer, or the kubeconfig has no usable address or certificate for it.",
    "test the connection with `kubectl get namespaces`; to use another kubeconfig or context, add --kubeconfig or --context",
    retryable=True,
)
API_FORBIDDEN = declare(
    "api-forbidden",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The API server does not accept the user, or the user may not do what the command needs.",
    "ask an administrator of the cluster for the missing rights, or name another context with --context. If the "
    "ClusterRoleBindings of a kubeadm cluster are deleted, --kubeconfig /etc/kubernetes/super-admin.conf still works. Since "
    "Kubernetes 1.29, `kubeadm init` writes this file on the first control-plane node",
)
OTHER_CLUSTER = declare(
    "other-cluster",
    ExitStatus.REFUSED,
    Side.YOU,
    "The backup is from another cluster: its namespace kube-system has another uid. The Service addresses and "
    "PersistentVolumes in the backup belong to that other cluster.",
    "name the right cluster with --context; or add --into-other-cluster, which restores the objects without their Service "
    "addresses and PersistentVolumes",
)
NAMESPACE_ENDING = declare(
    "namespace-ending",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "The namespace is still being deleted, and the API server refuses new objects in the namespace until the deletion ends.",
    "wait until the deletion ends, then run the same command again. The deletion can destroy data outside of etcd. To keep the "
    "data of a PersistentVolume, set the volume's reclaim policy to Retain now. Finalizers can destroy data too: for example, "
    "Argo CD's finalizer on an Application makes Argo CD delete what that Application has deployed. To prevent this, remove the "
    "finalizer now",
    retryable=True,
)
RESTORE_INCOMPLETE = declare(
    "restore-incomplete",
    ExitStatus.TRANSIENT,
    Side.CLUSTER,
    "The API server did not accept some objects in time. The restore continued with the other objects.",
    "fix the problem that the API server reports, and run the same command again",
    retryable=True,
)
RESTORE_REFUSED = declare(
    "restore-refused",
    ExitStatus.WARNINGS,
    Side.CLUSTER,
    "Some objects cannot be restored as they are: the API server refuses them, or they cannot be read. The restore continued with "
    "the other objects.",
    "if an object is encrypted, add --encryption-config. Otherwise print the object with `backstay kube export SOURCE TYPE/NAME "
    "-n NAMESPACE -o -`, correct it, and apply it with kubectl. To export a Secret, add --show-secrets. To export from a "
    "repository, add --at with the backup that the restore used. If you did not choose that backup yourself, copy the --at "
    "option that the restore printed",
)
RESTORE_CONFLICT = declare(
    "restore-conflict",
    ExitStatus.WARNINGS,
    Side.YOU,
    "After the restore, some objects in the cluster still differ from the backup.",
    "to see the differences, repeat the restore with --dry-run; to replace an object, add --overwrite TYPE/NAME",
)
KUBERNETES_KEY = declare(
    "kubernetes-key",
    ExitStatus.REFUSED,
    Side.YOU,
    "The key belongs to a Kubernetes API server, or its value is encrypted. Writing such a key directly to etcd can damage it.",
    "change the object with kubectl, or restore it from a backup with `backstay kube restore SOURCE TYPE/NAME`",
)
