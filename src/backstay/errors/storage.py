"""Errors about blob stores: directories, object stores and SFTP servers that hold backups."""

from __future__ import annotations

from backstay.errors.kinds import ExitStatus, Side, declare

STORAGE_UNREACHABLE = declare(
    "storage-unreachable",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "There is no connection to the storage. For example, no server listens at the address, DNS does not know the host name, or "
    "the connection was lost.",
    "check the address and the network; then try again",
    retryable=True,
)
STORAGE_BUSY = declare(
    "storage-busy",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The storage is overloaded, limits requests, or answered with a server error.",
    "try again later",
    retryable=True,
)
STORAGE_BROKEN_OFF = declare(
    "storage-broken-off",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "A transfer to or from the storage ended too early.",
    "try again",
    retryable=True,
)
STORAGE_DENIED = declare(
    "storage-denied",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The storage refused the credentials, or they do not allow this operation.",
    "check the key or password, its permissions, and the clock of this host",
)
STORAGE_ARCHIVED = declare(
    "storage-archived",
    ExitStatus.STORAGE,
    Side.YOU,
    "The storage has moved files of the repository to an archive class, such as Glacier Deep Archive, in which they cannot be "
    "read directly.",
    "change the lifecycle rules of the bucket, so that they skip the repository. Then use the tools of the storage to move the "
    "files back to a standard class; that can take hours",
)
STORAGE_HOST_UNKNOWN = declare(
    "storage-host-unknown",
    ExitStatus.KEY_OR_PERMISSION,
    Side.YOU,
    "The file `known_hosts` has no SSH host key for this server, or a different key.",
    "get the server's key with `ssh-keyscan HOST`, compare its fingerprint with the fingerprint on the server, "
    "and add the key to `known_hosts`",
)
STORAGE_CERTIFICATE = declare(
    "storage-certificate",
    ExitStatus.STORAGE,
    Side.YOU,
    "The certificate of the server was refused: this host does not trust its CA, or the certificate has expired or is "
    "for another host name.",
    "if this host does not trust the CA, add the file with the CA's certificate to the location, as in "
    "`s3://BUCKET/PREFIX?ca=/path/of/ca.pem`; otherwise, replace the certificate of the server",
)
STORAGE_FULL = declare(
    "storage-full",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The storage has no space left, or a quota is used up. No incomplete backup was left.",
    "raise the quota, or keep fewer backups. To free space, shorten the retention in backstay.toml. Then run `backstay "
    "retention plan REPO`, and `backstay retention apply REPO --plan HASH` with the hash and the --allow options that the plan "
    "prints. A day later, `backstay retention sweep REPO` deletes the expired backups. These commands also work when the "
    "storage is full",
)
STORAGE_ABSENT = declare(
    "storage-absent",
    ExitStatus.STORAGE,
    Side.YOU,
    "The directory or bucket for the backups does not exist.",
    "create the directory or bucket, mount the file system that has it, or correct the location",
)
STORAGE_FAILED = declare(
    "storage-failed",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The storage answered with an error, and another attempt would probably fail too.",
    "read the reason in the message; if the storage is a server, its log may have more details",
)
STORAGE_NAME_UNREADABLE = declare(
    "storage-name-unreadable",
    ExitStatus.STORAGE,
    Side.YOU,
    "backstay cannot list the objects in the storage, because another program created an object with an unreadable name.",
    "delete or rename that object, or keep the backups under another prefix",
)
STORAGE_UNSUPPORTED = declare(
    "storage-unsupported",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "The storage does not support an operation that backstay needs here.",
    "use another storage, or another version of its server",
)
STORAGE_READ_ONLY = declare(
    "storage-read-only",
    ExitStatus.REFUSED,
    Side.YOU,
    "This command or program opened the storage only for reading, and then tried to change an object.",
    "in your own program, open the storage for writing; if a command of backstay fails with this error, report a defect",
)
BLOB_NOT_FOUND = declare(
    "blob-not-found",
    ExitStatus.ERROR,
    Side.YOU,
    "The storage has no object with this name.",
    "check the name in a list of the objects, for example with `ls` or `aws s3 ls`",
)
BLOB_EXISTS = declare(
    "blob-exists",
    ExitStatus.REFUSED,
    Side.YOU,
    "The storage already has an object with this name, and this command does not overwrite it.",
    "choose another name",
)
BLOB_NAME_INVALID = declare(
    "blob-name-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "backstay refuses this object name, because some storages do not support it. The name is an absolute path, is too long, "
    "has unusual characters, or has a part that begins with a dot.",
    "use letters, digits and `._+=@,-`, with `/` between the parts",
)
BLOB_TOO_LARGE = declare(
    "blob-too-large",
    ExitStatus.STORAGE,
    Side.BACKSTAY,
    "An object is too large. Either it is in the storage, and larger than backstay expects. Or it was to be uploaded with "
    "protection against overwriting, which works only up to 64 MiB.",
    "if a command of backstay fails with this error, report a defect. If your own program uploads through backstay's Python "
    "library, write smaller objects or allow overwriting",
)
LOCATION_INVALID = declare(
    "location-invalid",
    ExitStatus.USAGE,
    Side.YOU,
    "The location is not a valid address of a storage.",
    "use `DIR`, `file:///DIR`, `s3://BUCKET/PREFIX?endpoint=URL&region=NAME`, "
    "`az://CONTAINER/PREFIX?account=NAME`, `gs://BUCKET/PREFIX` or `sftp://USER@HOST:PORT/DIR`",
)
STORAGE_DRIVER_MISSING = declare(
    "storage-driver-missing",
    ExitStatus.USAGE,
    Side.YOU,
    "The Python package for this kind of storage is not installed.",
    "install the package that the message names",
)
BLOB_LOCKED = declare(
    "blob-locked",
    ExitStatus.REFUSED,
    Side.STORAGE,
    "The storage protects the object until a date (object lock), so backstay cannot delete it before that date.",
    "wait until that date; then `backstay retention sweep REPO` deletes the object",
)
LOCK_UNSUPPORTED = declare(
    "lock-unsupported",
    ExitStatus.STORAGE,
    Side.STORAGE,
    "This storage or bucket cannot protect an object from deletion until a date (object lock).",
    "use an S3 bucket with object lock and versioning, or give backstay credentials that are not allowed to delete objects",
)
