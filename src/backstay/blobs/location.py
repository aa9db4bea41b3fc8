"""Parse storage locations and open the corresponding blob store.

    /mnt/backups                                                  a local directory
    file:///mnt/backups                                           the same directory as a URL
    s3://bucket/prefix?endpoint=https://s3.example&region=eu-1    an S3 bucket; the default endpoint is AWS
    s3://bucket/prefix?endpoint=https://minio&ca=/etc/minio.pem   an S3 bucket with a private CA
    az://container/prefix?account=name                            an Azure Blob Storage container
    gs://bucket/prefix                                            a Google Cloud Storage bucket
    sftp://user@host:2222/srv/backups                             an SFTP directory; `/~/` is the home directory

Locations never contain secrets. Credentials and other settings come from the environment variables passed to
`open_store`:

* S3: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN`, `AWS_REGION`, `AWS_DEFAULT_REGION`,
  `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, `AWS_USE_FIPS_ENDPOINT`, `AWS_USE_DUALSTACK_ENDPOINT` and `AWS_CA_BUNDLE`.
* Azure and GCS: see the `azure` and `gcs` modules.
* SFTP: `BACKSTAY_SFTP_PASSWORD`, `BACKSTAY_SFTP_KEY` (a file), `BACKSTAY_SFTP_KEY_PASSPHRASE`,
  `BACKSTAY_SFTP_KNOWN_HOSTS` (a file), `SSH_AUTH_SOCK`, `HOME` and `USER`.
"""

import os
import pwd
import re
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

from backstay import errors
from backstay.blobs.interface import BlobStore, check_name
from backstay.runtime import file_status, machine
from backstay.runtime.clock import SystemClock
from backstay.runtime.variables import require_plain_values
from backstay.telemetry.redaction import register_variables
lazy from backstay.blobs.endpoint import authority_of, invalid, is_plain_http, switch
lazy from backstay.blobs.hints import (
    missing_driver,
    refuse_arn,
    refuse_other_syntax,
    refuse_server_as_bucket,
    unknown_parameter,
    unknown_scheme,
)
lazy from backstay.blobs.local import LocalStore
lazy from backstay.blobs.object_store import ObjectBlobStore
lazy from backstay.blobs.sftp.store import SftpStore

SCHEMES = ("file", "s3", "az", "gs", "sftp")
USUAL_CREDENTIALS = {
    "s3": ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
    "az": ("AZURE_STORAGE_KEY",),
    "gs": ("GOOGLE_APPLICATION_CREDENTIALS",),
    "sftp": ("BACKSTAY_SFTP_PASSWORD",),
}
"""The most commonly used credential environment variables for each URL scheme. See docs/reference/storages.md for the
full list.
"""
_PARAMETERS = {
    "s3": {"endpoint", "region", "path-style", "allow-http", "checksum", "lock", "ca", "sse", "sse-key"},
    "az": {"account", "endpoint", "allow-http", "ca"},
    "gs": {"endpoint", "allow-http", "ca"},
}
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://")
_DISPLAYED = re.compile(r"(?P<folder>(?:s3|gs|az)://.*) (?:at (?P<endpoint>https?://\S+)|in account (?P<account>\S+))")
_IN_A_SCRIPT = "(in a script, check that all shell variables are set)"
_VARIABLE_PREFIXES = {"s3": ("AWS_",), "az": ("AZURE_",), "gs": ("GOOGLE_", "CLOUDSDK_"), "sftp": ("BACKSTAY_SFTP_",)}
_CONTAINERS = {"s3": "bucket", "az": "container", "gs": "bucket"}


@dataclass(frozen=True, slots=True)
class Location:
    """A parsed storage location. For object storage, `host` is the bucket or container and `path` is the key prefix.

    If `has_foreign_names` is set, the blob store also accepts object names chosen by other tools (see `check_name`).
    """

    scheme: str
    path: str
    host: str = ""
    port: int | None = None
    user: str = ""
    parameters: Mapping[str, str] = field(default_factory=dict)
    has_foreign_names: bool = False

    def __str__(self) -> str:
        if self.scheme == "file":
            return self.path
        user = f"{self.user}@" if self.user else ""
        host = f"[{self.host}]" if ":" in self.host else self.host
        port = f":{self.port}" if self.port else ""
        return f"{self.scheme}://{user}{host}{port}/{self.path.lstrip('/')}"


def parse_location(text: str, *, has_foreign_names: bool = False) -> Location:
    """Parse a storage location. Raise `LocationInvalid` if it is malformed."""
    try:
        return _parsed(text, has_foreign_names)
    except errors.BackstayError as problem:
        problem.where = problem.where or _without_secrets(text)
        raise


def as_argument(displayed: str, file: str = "") -> str:
    """Convert a store's location, as it is displayed in messages, to the form that commands accept. If `file` is given,
    return the location of that file in the store.
    """
    folder, mark, parameters = displayed.partition("?")
    if found := _DISPLAYED.fullmatch(displayed):
        folder = found["folder"]
        mark = "?"
        parameters = f"endpoint={found['endpoint']}" if found["endpoint"] else f"account={found['account']}"
    path = f"{folder.rstrip('/')}/{file}" if file else folder
    return f"{path}{mark}{parameters}"


def _without_secrets(text: str) -> str:
    """Redact a location for use in messages. Text before an `@` or after a `?` is removed because it may contain a
    password or key.
    """
    before, at, rest = text.rpartition("@")
    if "?" in before:  # The `@` may be part of a secret in the query, or the `?` part of a password.
        return "..."
    return f"{'...@' if at else ''}{rest}".partition("?")[0]


def _parsed(text: str, has_foreign_names: bool = False) -> Location:
    if text.startswith(("arn:", "s3://arn:")):
        refuse_arn(text)
    if not _URL.match(text):
        if not text or "\0" in text:
            raise invalid("the location is empty", f"specify a directory or a storage URL {_IN_A_SCRIPT}")
        if ":" in text or text.startswith("\\\\"):
            refuse_other_syntax(text, _parsed)
        return Location("file", text)
    try:
        parts = urlsplit(text)
        host, port = parts.hostname or "", parts.port
    except ValueError:  # Its message may quote the start of a password, which the parser mistakes for a port.
        raise invalid("the host name or the port is invalid") from None
    if parts.scheme not in SCHEMES:
        raise unknown_scheme(text, parts.scheme, SCHEMES)
    if parts.password is not None:
        raise invalid(
            "the location contains a password, which other users on this host could read; use an environment "
            "variable such as BACKSTAY_SFTP_PASSWORD instead"
        )
    if parts.fragment:
        raise invalid("`#` is not allowed in a location; encode it as %23")
    parameters = dict(parse_qsl(parts.query, keep_blank_values=True))
    path = unquote(parts.path)
    known: set[str] = _PARAMETERS.get(parts.scheme, set())
    if unknown := sorted(set(parameters) - known):
        raise unknown_parameter(unknown[0], parts.scheme, known)
    if parts.scheme == "file":
        if host not in ("", "localhost") or not path.startswith("/"):
            raise invalid("a file URL must consist of `file:///` followed by an absolute path")
        return Location("file", path)
    if not host:
        part = _CONTAINERS.get(parts.scheme, "host")
        raise invalid(f"the {part} is missing", f"specify the {part} after `{parts.scheme}://` {_IN_A_SCRIPT}")
    if parts.scheme == "sftp":
        if not path.strip("/"):
            raise invalid("the directory is missing (example: `sftp://host/srv/backups`)")
        return Location("sftp", path, host, port, unquote(parts.username or ""), has_foreign_names=has_foreign_names)
    if parts.scheme == "s3" and "." in parts.netloc:
        refuse_server_as_bucket(text)
    if port is not None or parts.username is not None:
        container = _CONTAINERS[parts.scheme]
        is_server = parts.scheme == "s3" and parts.username is None and path.strip("/")
        raise invalid(
            f"`{parts.scheme}://` must be followed by the {container}; specify the server with `?endpoint=URL`",
            f"use `s3://{path.strip('/')}?endpoint=https://{parts.netloc}`" if is_server else "",
        )
    prefix = path.strip("/")
    if prefix:
        check_name(prefix, is_foreign=has_foreign_names)
    # Use `netloc` because `urlsplit` lowercases the host name, and bucket names must keep their case.
    return Location(parts.scheme, prefix, parts.netloc, parameters=parameters, has_foreign_names=has_foreign_names)


def open_store(location: str | Location, environment: Mapping[str, str]) -> BlobStore:
    """Open the blob store at `location`, using credentials from `environment`.

    No connection is made yet, so unreachable storage fails on first use. May raise `LocationInvalid`,
    `StorageDriverMissing`, or `StorageDenied` if a key file is unusable.
    """
    where = parse_location(location) if isinstance(location, str) else location
    if where.scheme == "file":
        return LocalStore(Path(where.path))
    drivers: Mapping[str, Callable[[Location, Mapping[str, str]], ObjectBlobStore | SftpStore]]
    drivers = {"s3": _open_s3, "az": _open_azure, "gs": _open_gcs, "sftp": _open_sftp}
    register_variables(environment)  # The environment variables may have been loaded from a file.
    require_plain_values(environment, _VARIABLE_PREFIXES[where.scheme], errors.StorageDenied)
    store = drivers[where.scheme](where, environment)
    store.has_foreign_names = where.has_foreign_names
    return store


def _open_s3(where: Location, environment: Mapping[str, str]) -> ObjectBlobStore:
    try:
        from backstay.blobs.s3.object_lock import MODES
        from backstay.blobs.s3.store import S3BlobStore, S3Options
        from backstay.https.aws_credentials import AwsCredentials
        from backstay.https.proxies import proxy_variables
    except ImportError as problem:
        raise missing_driver("s3", "obstore", problem) from problem
    parameters = where.parameters
    credentials = AwsCredentials(environment, SystemClock(), region=parameters.get("region", ""))
    endpoint = parameters.get("endpoint") or credentials.endpoint("s3")
    allow_http = is_plain_http(endpoint, parameters)
    key, secret = environment.get("AWS_ACCESS_KEY_ID", ""), environment.get("AWS_SECRET_ACCESS_KEY", "")
    if bool(key) != bool(secret):
        given, other = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
        given, other = (given, other) if key else (other, given)
        raise errors.StorageDenied(
            f"{given} is set, but {other} is not", where=str(where), next_step=f"set {other} as well, or unset {given}"
        )
    if not (key.isascii() and key.isprintable()):
        why = "it contains a character that is not valid in an access key"
        raise errors.StorageDenied(
            "AWS_ACCESS_KEY_ID is invalid",
            where=str(where),
            why=why,
            next_step="copy the key into AWS_ACCESS_KEY_ID again",
        )
    encryption = parameters.get("sse", "aws:kms" if "sse-key" in parameters else "")
    if encryption not in ("", "AES256", "aws:kms", "aws:kms:dsse") or (
        encryption == "AES256" and "sse-key" in parameters
    ):
        raise invalid(
            "`sse` must be `AES256`, `aws:kms` or `aws:kms:dsse`; `sse-key` can be used only with the two KMS values"
        )
    checksum = parameters.get("checksum", "sha256").upper()
    if checksum not in ("SHA256", "NONE"):
        raise invalid("`checksum` must be `sha256` or `none`")
    mode = parameters.get("lock", "governance").lower()
    if mode not in MODES:
        raise invalid("`lock` must be `governance` or `compliance`")
    # AWS prefers virtual-hosted-style requests, but a bucket name that contains a dot would not match AWS's TLS
    # certificate.
    path_style = switch(parameters, "path-style", default=bool(endpoint) or "." in where.host)
    return S3BlobStore(
        S3Options(
            bucket=where.host,
            prefix=where.path,
            endpoint=endpoint,
            region=credentials.region(),
            credentials=credentials,
            path_style=path_style,
            allow_http=allow_http,
            checksum="" if checksum == "NONE" else checksum,
            authority=authority_of(parameters, {"AWS_CA_BUNDLE": credentials.ca_bundle()}, "AWS_CA_BUNDLE"),
            proxies=proxy_variables(environment),
            lock_mode=mode,
            encryption=encryption,
            encryption_key=parameters.get("sse-key", ""),
        )
    )


def _open_azure(where: Location, environment: Mapping[str, str]) -> ObjectBlobStore:
    try:
        from backstay.blobs.azure import AzureBlobStore, azure_options
    except ImportError as problem:
        raise missing_driver("az", "obstore", problem) from problem
    return AzureBlobStore(azure_options(where.host, where.path, where.parameters, environment))


def _open_gcs(where: Location, environment: Mapping[str, str]) -> ObjectBlobStore:
    try:
        from backstay.blobs.gcs import GcsBlobStore, gcs_options
    except ImportError as problem:
        raise missing_driver("gs", "obstore", problem) from problem
    return GcsBlobStore(gcs_options(where.host, where.path, where.parameters, environment))


def create_sftp_directory(where: Location, environment: Mapping[str, str]) -> bool:
    """Create the SFTP directory at `where`, without creating its parents. Return False if it already exists. Storage
    errors are propagated.
    """

    def connect(*, creates: bool) -> None:
        with closing(_open_sftp(where, environment, creates=creates)) as store:
            store.list("nothing/")

    try:
        connect(creates=False)
    except errors.StorageAbsent:
        connect(creates=True)
        return True
    return False


def _open_sftp(where: Location, environment: Mapping[str, str], *, creates: bool = False) -> SftpStore:
    try:
        from backstay.blobs.sftp.connection import SftpOptions
        from backstay.blobs.sftp.store import SftpStore
    except ImportError as problem:
        raise missing_driver("sftp", "asyncssh", problem) from problem
    user = where.user or environment.get("USER") or _account().pw_name
    home = machine.home(environment)
    keys: tuple[Path, ...]
    if chosen := environment.get("BACKSTAY_SFTP_KEY"):
        keys = (Path(chosen).expanduser(),)
    else:
        usual = (home / ".ssh" / name for name in ("id_ed25519", "id_ecdsa", "id_rsa"))
        keys = tuple(path for path in usual if file_status.is_file(path))
    return SftpStore(
        SftpOptions(
            host=where.host,
            port=where.port or 22,
            user=user,
            # `/~/backups` is relative to the home directory, which is an SFTP session's initial directory.
            directory=where.path[3:] or "." if f"{where.path}/".startswith("/~/") else where.path,
            known_hosts=Path(environment.get("BACKSTAY_SFTP_KNOWN_HOSTS") or home / ".ssh" / "known_hosts"),
            keys=keys,
            key_chosen="BACKSTAY_SFTP_KEY" in environment,
            passphrase=environment.get("BACKSTAY_SFTP_KEY_PASSPHRASE", ""),
            password=environment.get("BACKSTAY_SFTP_PASSWORD", ""),
            agent=environment.get("SSH_AUTH_SOCK", ""),
            creates=creates,
        )
    )


def _account() -> pwd.struct_passwd:
    """Look up the current user in the password database, because systemd units do not set HOME or USER.

    Raise `LocationInvalid` if the UID has no entry.
    """
    try:
        return pwd.getpwuid(os.geteuid())
    except KeyError:
        raise invalid("the user name is missing; use `sftp://user@host/dir` and make sure that HOME is set") from None
