"""Errors related to Kubernetes objects in etcd and their encryption at rest."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class EncryptionConfigInvalid(BackstayError):
    kind = ErrorKind(
        code="encryption-config-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The EncryptionConfiguration or encryption key file is invalid.",
        next_step="fix the file; for Kubernetes, pass --encryption-config the same file that the API server uses for "
        "--encryption-provider-config",
    )


class EncryptionKeysLost(BackstayError):
    kind = ErrorKind(
        code="encryption-keys-lost",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay did not generate the EncryptionConfiguration because the new file would be missing keys "
        "that are still in use. Without those keys, the API server cannot decrypt some stored objects.",
        next_step="pass the API server's current file with --encryption-config so that backstay can copy its keys "
        "into the new file",
    )


class KmsPluginFailed(BackstayError):
    kind = ErrorKind(
        code="kms-plugin-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The KMS plugin failed to decrypt a key. The plugin either rejected the request or is not listening "
        "on its socket.",
        next_step="check that the plugin is running on this host. With the `kube` commands, you can specify a "
        "different socket with --kms-socket, or decrypt without the plugin by passing --kms-keys FILE",
    )


class KmsKeyMissing(BackstayError):
    kind = ErrorKind(
        code="kms-key-missing",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A value is encrypted with a key management service (KMS) key that is not available to backstay.",
        next_step="specify the KMS plugin socket with --kms-socket, or use --kms-keys to specify a file that contains the key",
    )


class ObjectNotFound(BackstayError):
    kind = ErrorKind(
        code="object-not-found",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The Kubernetes object does not exist in the source at the revision that was read.",
        next_step="list the objects with `backstay kube get SOURCE TYPE -A`",
    )


class ObjectUnreadable(BackstayError):
    kind = ErrorKind(
        code="object-unreadable",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The object exists, but its value cannot be decoded because it is encrypted at rest, corrupt, or not "
        "a Kubernetes object.",
        next_step="if the value is encrypted, pass the API server's EncryptionConfiguration with "
        "--encryption-config; to see the raw bytes, run `backstay get SOURCE KEY --show-secrets`",
    )


class ResourceUnknown(BackstayError):
    kind = ErrorKind(
        code="resource-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The resource type was not found in the source. The name does not match a built-in Kubernetes type "
        "or a CustomResourceDefinition.",
        next_step="specify the type as you would for kubectl (pods, deploy, deployments.apps); run `backstay kube "
        "counts SOURCE` to list the available kinds",
    )


class ApiUnreachable(BackstayError):
    kind = ErrorKind(
        code="api-unreachable",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The API server is unreachable, or the kubeconfig does not contain a usable address or certificate for it.",
        next_step="test the connection with `kubectl get namespaces`; to use a different kubeconfig or context, add "
        "--kubeconfig or --context. If the cluster is down, run `sudo backstay doctor` on a control-plane node",
        retryable=True,
    )


class ApiForbidden(BackstayError):
    kind = ErrorKind(
        code="api-forbidden",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The API server rejected the user's credentials, or the user does not have the permissions that this "
        "command requires.",
        next_step="ask a cluster administrator for the missing permissions, or select a different context with "
        "--context. If the ClusterRoleBindings have been deleted from a kubeadm cluster, you can still use "
        "--kubeconfig /etc/kubernetes/super-admin.conf. In Kubernetes 1.29 and later, `kubeadm init` creates this "
        "file on the first control-plane node",
    )


class OtherCluster(BackstayError):
    kind = ErrorKind(
        code="other-cluster",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The backup was taken from a different cluster: its kube-system namespace has a different UID. The "
        "Service IP addresses and PersistentVolumes in the backup belong to that cluster.",
        next_step="select the correct cluster with --context. If you intend to restore into a different cluster, add "
        "--into-other-cluster, which omits the Service IP addresses and skips PersistentVolumes. To restore the "
        "PersistentVolumes as well, also add --with-volumes",
    )


class NamespaceEnding(BackstayError):
    kind = ErrorKind(
        code="namespace-ending",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The namespace is still terminating, and the API server rejects new objects in it until the deletion "
        "is complete.",
        next_step="run the command again to see which finalizers are blocking the deletion of the namespace; to "
        "remove those finalizers, add --replace",
        retryable=True,
    )


class PatchInvalid(BackstayError):
    kind = ErrorKind(
        code="patch-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The --patch file could not be applied, so no changes were made. The file may be unreadable, a patch "
        "may have failed or may not match any object, or the API server may have rejected a patched object.",
        next_step="fix the file. It uses the same format as `patches` in kustomize: a list of entries with `target` "
        "and `patch` fields",
    )


class RestoreIncomplete(BackstayError):
    kind = ErrorKind(
        code="restore-incomplete",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The API server did not accept some objects before the timeout. The restore continued with the "
        "remaining objects.",
        next_step="fix the problem reported by the API server, then run the same command again",
        retryable=True,
    )


class RestoreRefused(BackstayError):
    kind = ErrorKind(
        code="restore-refused",
        exit_status=ExitStatus.WARNINGS,
        side=Side.CLUSTER,
        meaning="Some objects could not be restored as they are, because the API server rejected them or backstay "
        "could not read them. The restore continued with the remaining objects.",
        next_step="if an object is encrypted, add --encryption-config. Otherwise, modify the rejected fields with "
        "--patch FILE or skip the object with --exclude TYPE/NAME",
    )


class RestoreConflict(BackstayError):
    kind = ErrorKind(
        code="restore-conflict",
        exit_status=ExitStatus.WARNINGS,
        side=Side.YOU,
        meaning="After the restore, some objects in the cluster still differ from the backup.",
        next_step="to see the differences, repeat the restore with --dry-run; to replace an object, add --overwrite TYPE/NAME",
    )


class KubernetesKey(BackstayError):
    kind = ErrorKind(
        code="kubernetes-key",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The key is managed by a Kubernetes API server, or its value is encrypted. Writing to this key "
        "directly in etcd can corrupt the stored data.",
        next_step="modify the object with kubectl, or restore it from a backup with `backstay kube restore SOURCE TYPE/NAME`",
    )
