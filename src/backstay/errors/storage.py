"""Errors from storage backends: the directories, object stores and SFTP servers that hold backups."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class StorageUnreachable(BackstayError):
    kind = ErrorKind(
        code="storage-unreachable",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage backend is unreachable. For example, the connection was refused, the host name could "
        "not be resolved, or the connection was lost.",
        next_step="check the address and the network connection, then try again",
        retryable=True,
    )


class StorageBusy(BackstayError):
    kind = ErrorKind(
        code="storage-busy",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage backend is overloaded, is throttling requests, or returned a server error.",
        next_step="try again later",
        retryable=True,
    )


class StorageBrokenOff(BackstayError):
    kind = ErrorKind(
        code="storage-broken-off",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="A transfer to or from the storage backend was interrupted.",
        next_step="try again",
        retryable=True,
    )


class StorageDenied(BackstayError):
    kind = ErrorKind(
        code="storage-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The storage backend denied access. Either a directory is read-only or owned by another user, or the "
        "credentials are invalid or do not permit this operation.",
        next_step="check the access key or password, its permissions, and the system clock on this host",
    )


class StorageArchived(BackstayError):
    kind = ErrorKind(
        code="storage-archived",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="Repository files have been moved to an archive storage class, such as Glacier Deep Archive, and "
        "cannot be read directly.",
        next_step="change the bucket's lifecycle rules to exclude the repository, then use your storage provider's "
        "tools to move the files back to a standard storage class, which can take hours",
    )


class StorageHostUnknown(BackstayError):
    kind = ErrorKind(
        code="storage-host-unknown",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The SSH host key for this server is missing from `known_hosts` or does not match the stored key.",
        next_step="fetch the host key with `ssh-keyscan HOST`, verify its fingerprint against the one on the server, "
        "and add the key to `known_hosts`",
    )


class StorageCertificate(BackstayError):
    kind = ErrorKind(
        code="storage-certificate",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The server certificate was rejected because it has expired, was issued for a different host name, "
        "or is signed by a CA that this host does not trust.",
        next_step="if this host does not trust the CA, add the CA certificate file to the location, as in "
        "`s3://BUCKET/PREFIX?ca=/path/of/ca.pem`; otherwise, replace the server certificate",
    )


class StorageFull(BackstayError):
    kind = ErrorKind(
        code="storage-full",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage backend is full or a quota has been exceeded. No partial backup was left behind.",
        next_step="increase the quota or keep fewer backups. To keep fewer backups, shorten the retention period in "
        "backstay.toml and run `backstay retention plan REPO`. Then run `backstay retention apply REPO --plan HASH` "
        "with the hash and --allow options shown in the plan. One day later, run `backstay retention sweep REPO` to "
        "delete the expired backups. These commands work even when the storage is full",
    )


class StorageAbsent(BackstayError):
    kind = ErrorKind(
        code="storage-absent",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The backup directory or bucket does not exist.",
        next_step="mount the file system that contains the directory, or correct the location; if this is a new "
        "location, create the directory or bucket",
    )


class StorageFailed(BackstayError):
    kind = ErrorKind(
        code="storage-failed",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage backend returned an error that is unlikely to be resolved by retrying.",
        next_step="see the error message for the reason; for remote storage, the server log may contain more details",
    )


class StorageNameUnreadable(BackstayError):
    kind = ErrorKind(
        code="storage-name-unreadable",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="backstay cannot list the objects in the storage backend because another application created an "
        "object with an unreadable name.",
        next_step="delete or rename that object, or store the backups under a different prefix",
    )


class StorageUnsupported(BackstayError):
    kind = ErrorKind(
        code="storage-unsupported",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage backend does not support an operation that this command requires.",
        next_step="use a different storage backend or a different version of the storage server",
    )


class StorageReadOnly(BackstayError):
    kind = ErrorKind(
        code="storage-read-only",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The operation tried to modify an object, but the storage was opened in read-only mode.",
        next_step="if you are using the Python library, open the storage for writing; if a backstay command fails "
        "with this error, report it as a bug",
    )


class BlobNotFound(BackstayError):
    kind = ErrorKind(
        code="blob-not-found",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The storage backend does not contain an object with this name.",
        next_step="check the name by listing the objects, for example with `ls` or `aws s3 ls`",
    )


class BlobExists(BackstayError):
    kind = ErrorKind(
        code="blob-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="An object with this name already exists in the storage backend, and this command will not overwrite it.",
        next_step="choose a different name",
    )


class BlobNameInvalid(BackstayError):
    kind = ErrorKind(
        code="blob-name-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The object name is invalid. To work with all storage backends, a name must be a relative path that "
        "uses only supported characters and does not exceed the length limit. Path components cannot begin with a "
        "dot.",
        next_step="use only letters, digits and `._+=@,-`, with `/` as the path separator",
    )


class BlobTooLarge(BackstayError):
    kind = ErrorKind(
        code="blob-too-large",
        exit_status=ExitStatus.STORAGE,
        side=Side.BACKSTAY,
        meaning="An object is too large. Either a stored object is larger than expected, or an upload exceeds the 64 "
        "MiB limit that applies when overwriting is not allowed.",
        next_step="if a backstay command fails with this error, report it as a bug. If you are uploading through the "
        "backstay Python library, write smaller objects or allow overwriting",
    )


class LocationInvalid(BackstayError):
    kind = ErrorKind(
        code="location-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The storage location is not a valid path or URL.",
        next_step="use `DIR`, `file:///DIR`, `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`, "
        "`az://CONTAINER/PREFIX?account=NAME`, `gs://BUCKET/PREFIX` or `sftp://USER@HOST:PORT/DIR`",
    )


class StorageDriverMissing(BackstayError):
    kind = ErrorKind(
        code="storage-driver-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The Python package required for this storage backend is not installed.",
        next_step="install the package shown in the error message",
    )


class BlobLocked(BackstayError):
    kind = ErrorKind(
        code="blob-locked",
        exit_status=ExitStatus.REFUSED,
        side=Side.STORAGE,
        meaning="The object is protected by object lock, so backstay cannot delete it before its retention date.",
        next_step="wait until the retention date has passed, after which `backstay retention sweep REPO` will delete "
        "the object",
    )


class LockUnsupported(BackstayError):
    kind = ErrorKind(
        code="lock-unsupported",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="This storage backend or bucket does not support object lock, which protects objects from deletion "
        "until a retention date.",
        next_step="use an S3 bucket with Object Lock and versioning enabled. Alternatively, protect the backups by "
        "using credentials that do not have permission to delete objects",
    )


def is_refusal(problem: BackstayError) -> bool:
    """Check whether `problem` may mean that the storage server rejected the credentials. If so, reopening the backend
    with the current credentials might help.

    Several error types qualify because servers reject an unknown access key in different ways. Some return a custom
    error, and others report that the bucket does not exist.
    """
    return isinstance(problem, StorageDenied | StorageCertificate | StorageFailed | StorageAbsent | StorageReadOnly)
