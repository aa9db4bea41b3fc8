"""Errors about Kubernetes objects in etcd and their encryption at rest."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class EncryptionConfigInvalid(BackstayError):
    kind = ErrorKind(
        code="encryption-config-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The EncryptionConfiguration, or another file with encryption keys, is invalid.",
        next_step="correct the file; for Kubernetes, --encryption-config needs the same file as the API server's "
        "--encryption-provider-config",
    )


class EncryptionKeysLost(BackstayError):
    kind = ErrorKind(
        code="encryption-keys-lost",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The EncryptionConfiguration that backstay would write lacks keys with which stored objects are encrypted. "
        "With that file, the API server could not read these objects.",
        next_step="add --encryption-config with the file that the API server uses now: backstay then copies its keys into the "
        "new file",
    )


class KmsPluginFailed(BackstayError):
    kind = ErrorKind(
        code="kms-plugin-failed",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The key-management (KMS) plugin did not decrypt a key: the plugin does not listen at its socket, or refused "
        "the request.",
        next_step="check that the plugin runs on this host. The `kube` commands take another socket with --kms-socket, or "
        "decrypt without the plugin if you give them --kms-keys FILE",
    )


class KmsKeyMissing(BackstayError):
    kind = ErrorKind(
        code="kms-key-missing",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="A value is encrypted with a key of a key-management service (KMS), and backstay does not have that key.",
        next_step="name the socket of the KMS plugin with --kms-socket, or add --kms-keys with a file that has the key",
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
        meaning="The object exists, but its value cannot be decoded: it is encrypted at rest, damaged, or not a Kubernetes "
        "object.",
        next_step="if the value is encrypted, add --encryption-config with the API server's EncryptionConfiguration; `backstay "
        "get SOURCE KEY --show-secrets` shows the stored bytes",
    )


class ResourceUnknown(BackstayError):
    kind = ErrorKind(
        code="resource-unknown",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The source has no resource type with that name: neither Kubernetes nor a CustomResourceDefinition defines "
        "the type.",
        next_step="write the type as for kubectl: pods, deploy, deployments.apps; `backstay kube counts SOURCE` lists the kinds",
    )


class ApiUnreachable(BackstayError):
    kind = ErrorKind(
        code="api-unreachable",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The API server does not answer, or the kubeconfig has no usable address or certificate for it.",
        next_step="test the connection with `kubectl get namespaces`; to use another kubeconfig or context, add --kubeconfig or "
        "--context. If the cluster is down, run `sudo backstay doctor` on a control-plane node",
        retryable=True,
    )


class ApiForbidden(BackstayError):
    kind = ErrorKind(
        code="api-forbidden",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The API server does not accept the user, or the user may not do what the command needs.",
        next_step="ask an administrator of the cluster for the missing rights, or name another context with --context. If the "
        "ClusterRoleBindings of a kubeadm cluster are deleted, --kubeconfig /etc/kubernetes/super-admin.conf still "
        "works. Since Kubernetes 1.29, `kubeadm init` writes this file on the first control-plane node",
    )


class OtherCluster(BackstayError):
    kind = ErrorKind(
        code="other-cluster",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The backup is from another cluster: its namespace kube-system has another uid. The Service addresses and "
        "PersistentVolumes in the backup belong to that other cluster.",
        next_step="name the right cluster with --context; or add --into-other-cluster, which restores the objects without their "
        "Service addresses, and without their PersistentVolumes unless you add --with-volumes",
    )


class NamespaceEnding(BackstayError):
    kind = ErrorKind(
        code="namespace-ending",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The namespace is still being deleted, and the API server refuses new objects in the namespace until the "
        "deletion ends.",
        next_step="run the command again: its plan names the finalizers that hold the namespace, and --replace removes them",
        retryable=True,
    )


class PatchInvalid(BackstayError):
    kind = ErrorKind(
        code="patch-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The file of --patch cannot be read, or one of its patches fits no object, cannot be applied, or makes an "
        "object that the API server refuses. Nothing was written.",
        next_step="correct the file. It is written like `patches` in kustomize: a list of entries with `target` and `patch`",
    )


class RestoreIncomplete(BackstayError):
    kind = ErrorKind(
        code="restore-incomplete",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="The API server did not accept some objects in time. The restore continued with the other objects.",
        next_step="fix the problem that the API server reports, and run the same command again",
        retryable=True,
    )


class RestoreRefused(BackstayError):
    kind = ErrorKind(
        code="restore-refused",
        exit_status=ExitStatus.WARNINGS,
        side=Side.CLUSTER,
        meaning="Some objects cannot be restored as they are: the API server refuses them, or they cannot be read. The "
        "restore continued with the other objects.",
        next_step="if an object is encrypted, add --encryption-config. Otherwise change the refused fields with --patch FILE, "
        "or leave the object out with --exclude TYPE/NAME",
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
        meaning="The key belongs to a Kubernetes API server, or its value is encrypted. Writing such a key directly to etcd "
        "can damage it.",
        next_step="change the object with kubectl, or restore it from a backup with `backstay kube restore SOURCE TYPE/NAME`",
    )
