"""Errors about blob stores: directories, object stores and SFTP servers that hold backups."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class StorageUnreachable(BackstayError):
    kind = ErrorKind(
        code="storage-unreachable",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="There is no connection to the storage. For example, no server listens at the address, DNS does not know the "
        "host name, or the connection was lost.",
        next_step="check the address and the network; then try again",
        retryable=True,
    )


class StorageBusy(BackstayError):
    kind = ErrorKind(
        code="storage-busy",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage is overloaded, limits requests, or answered with a server error.",
        next_step="try again later",
        retryable=True,
    )


class StorageBrokenOff(BackstayError):
    kind = ErrorKind(
        code="storage-broken-off",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="A transfer to or from the storage ended too early.",
        next_step="try again",
        retryable=True,
    )


class StorageDenied(BackstayError):
    kind = ErrorKind(
        code="storage-denied",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The storage refused access: a directory is read-only or belongs to another user, or the credentials are "
        "wrong or do not allow this operation.",
        next_step="check the key or password, its permissions, and the clock of this host",
    )


class StorageArchived(BackstayError):
    kind = ErrorKind(
        code="storage-archived",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The storage has moved files of the repository to an archive class, such as Glacier Deep Archive, in which "
        "they cannot be read directly.",
        next_step="change the lifecycle rules of the bucket, so that they skip the repository. Then use the tools of the "
        "storage to move the files back to a standard class; that can take hours",
    )


class StorageHostUnknown(BackstayError):
    kind = ErrorKind(
        code="storage-host-unknown",
        exit_status=ExitStatus.KEY_OR_PERMISSION,
        side=Side.YOU,
        meaning="The file `known_hosts` has no SSH host key for this server, or a different key.",
        next_step="get the server's key with `ssh-keyscan HOST`, compare its fingerprint with the fingerprint on the server, "
        "and add the key to `known_hosts`",
    )


class StorageCertificate(BackstayError):
    kind = ErrorKind(
        code="storage-certificate",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The certificate of the server was refused: this host does not trust its CA, or the certificate has expired "
        "or is for another host name.",
        next_step="if this host does not trust the CA, add the file with the CA's certificate to the location, as in "
        "`s3://BUCKET/PREFIX?ca=/path/of/ca.pem`; otherwise, replace the certificate of the server",
    )


class StorageFull(BackstayError):
    kind = ErrorKind(
        code="storage-full",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage has no space left, or a quota is used up. No incomplete backup was left.",
        next_step="raise the quota, or keep fewer backups. To free space, shorten the retention in backstay.toml. Then run "
        "`backstay retention plan REPO`, and `backstay retention apply REPO --plan HASH` with the hash and the "
        "--allow options that the plan prints. A day later, `backstay retention sweep REPO` deletes the expired "
        "backups. These commands also work when the storage is full",
    )


class StorageAbsent(BackstayError):
    kind = ErrorKind(
        code="storage-absent",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="The directory or bucket for the backups does not exist.",
        next_step="mount the file system that has the directory, or correct the location; if it is new, create the "
        "directory or bucket",
    )


class StorageFailed(BackstayError):
    kind = ErrorKind(
        code="storage-failed",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage answered with an error, and another attempt would probably fail too.",
        next_step="read the reason in the message; if the storage is a server, its log may have more details",
    )


class StorageNameUnreadable(BackstayError):
    kind = ErrorKind(
        code="storage-name-unreadable",
        exit_status=ExitStatus.STORAGE,
        side=Side.YOU,
        meaning="backstay cannot list the objects in the storage, because another program created an object with an "
        "unreadable name.",
        next_step="delete or rename that object, or keep the backups under another prefix",
    )


class StorageUnsupported(BackstayError):
    kind = ErrorKind(
        code="storage-unsupported",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="The storage does not support an operation that backstay needs here.",
        next_step="use another storage, or another version of its server",
    )


class StorageReadOnly(BackstayError):
    kind = ErrorKind(
        code="storage-read-only",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This command or program opened the storage only for reading, and then tried to change an object.",
        next_step="in your own program, open the storage for writing; if a command of backstay fails with this error, report a "
        "defect",
    )


class BlobNotFound(BackstayError):
    kind = ErrorKind(
        code="blob-not-found",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="The storage has no object with this name.",
        next_step="check the name in a list of the objects, for example with `ls` or `aws s3 ls`",
    )


class BlobExists(BackstayError):
    kind = ErrorKind(
        code="blob-exists",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The storage already has an object with this name, and this command does not overwrite it.",
        next_step="choose another name",
    )


class BlobNameInvalid(BackstayError):
    kind = ErrorKind(
        code="blob-name-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay refuses this object name, because some storages do not support it. The name is an absolute path, is "
        "too long, has unusual characters, or has a part that begins with a dot.",
        next_step="use letters, digits and `._+=@,-`, with `/` between the parts",
    )


class BlobTooLarge(BackstayError):
    kind = ErrorKind(
        code="blob-too-large",
        exit_status=ExitStatus.STORAGE,
        side=Side.BACKSTAY,
        meaning="An object is too large. Either it is in the storage, and larger than backstay expects. Or it was to be "
        "uploaded with protection against overwriting, which works only up to 64 MiB.",
        next_step="if a command of backstay fails with this error, report a defect. If your own program uploads through "
        "backstay's Python library, write smaller objects or allow overwriting",
    )


class LocationInvalid(BackstayError):
    kind = ErrorKind(
        code="location-invalid",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The location is not a valid address of a storage.",
        next_step="use `DIR`, `file:///DIR`, `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`, "
        "`az://CONTAINER/PREFIX?account=NAME`, `gs://BUCKET/PREFIX` or `sftp://USER@HOST:PORT/DIR`",
    )


class StorageDriverMissing(BackstayError):
    kind = ErrorKind(
        code="storage-driver-missing",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="The Python package for this kind of storage is not installed.",
        next_step="install the package that the message names",
    )


class BlobLocked(BackstayError):
    kind = ErrorKind(
        code="blob-locked",
        exit_status=ExitStatus.REFUSED,
        side=Side.STORAGE,
        meaning="The storage protects the object until a date (object lock), so backstay cannot delete it before that date.",
        next_step="wait until that date; then `backstay retention sweep REPO` deletes the object",
    )


class LockUnsupported(BackstayError):
    kind = ErrorKind(
        code="lock-unsupported",
        exit_status=ExitStatus.STORAGE,
        side=Side.STORAGE,
        meaning="This storage or bucket cannot protect an object from deletion until a date (object lock).",
        next_step="use an S3 bucket with object lock and versioning, or give backstay credentials that are not allowed to "
        "delete objects",
    )


def is_refusal(problem: BackstayError) -> bool:
    """Whether the storage may accept the same request after it is opened again, with the credentials of that time.

    Servers do not agree on how they refuse an unknown access key. Some answer with an error of their own, or say that the
    bucket does not exist.
    """
    return isinstance(problem, StorageDenied | StorageCertificate | StorageFailed | StorageAbsent | StorageReadOnly)
