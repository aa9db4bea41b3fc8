"""Suggest fixes for unusable storage locations, such as those with another tool's syntax, a missing directory or a
missing driver.

    backup@nas:etcd               sftp://backup@nas/~/etcd
    sftp:backup@nas:/srv/etcd     sftp://backup@nas/srv/etcd
    s3:s3.example.org/bucket/etcd s3://bucket/etcd?endpoint=https://s3.example.org
    gs:bucket:/etcd               gs://bucket/etcd
    b2:bucket:etcd                s3://bucket/etcd?endpoint=https://s3.REGION.backblazeb2.com
    arn:aws:s3:::bucket/etcd      s3://bucket/etcd

Without these checks, each location on the left would be treated as a local directory and backups would never leave the
host. This module is imported only after a failure or for a location that might be a mistake.
"""

import os
import re
import sys
from collections.abc import Callable, Collection
from pathlib import Path
lazy from importlib.util import find_spec

from backstay import errors
from backstay.blobs.endpoint import invalid
from backstay.durable.mounts import not_mounted, unmounted
from backstay.errors.suggest import ROUTINE, Command, fragment, suggest
from backstay.runtime import file_status

_SCHEMES = {"s3": "s3", "gs": "gs", "gcs": "gs", "azure": "az", "az": "az", "azureblob": "az"}
_REMOTE = re.compile(r"(?:(?P<user>[^@/:\s]+)@)?(?P<host>[A-Za-z0-9][A-Za-z0-9.-]*):(?P<path>.*)", re.DOTALL)
_AWS = "s3.amazonaws.com"
_B2 = "https://s3.REGION.backblazeb2.com"
_OF_NFS = re.compile(r"[A-Za-z0-9.-]+:/(?!/)")
_OF_WINDOWS = re.compile(r"[A-Za-z]:[\\/]|\\\\")
r"""Matches Windows paths such as `C:\backups` or `\\nas\share`."""
_UNSUPPORTED = (
    "rest", "rclone", "swift", "ftp", "webdav", "dav", "http", "https", "smb", "nfs", "dropbox", "onedrive", "drive",
)  # fmt: skip
"""The storage backends of other backup tools that backstay does not support."""
_SHARES = ("smb", "cifs", "nfs", "afp")
_MOUNT_SHARE = "mount the share on this host and specify the mounted directory, such as /mnt/nas/etcd"
_RCLONE = "specify a local directory and copy it after each backup with `rclone copy DIR REMOTE:`"
"""The advice for storage that is only reachable through rclone. `rclone mount` is not suggested because it uploads
asynchronously and does not report errors, so backstay would verify a backup that never left the host.
"""
_BY_RCLONE = (
    "rclone", "swift", "ftp", "ftps", "webdav", "webdavs", "dav", "davs", "dropbox", "onedrive", "drive", "gdrive",
)  # fmt: skip
_ARN = re.compile(r"(?:s3://)?arn:aws[a-z-]*:s3:::([^\s?]+?)(?:/?\*|/)?")
_LIKE_S3 = ("minio", "r2", "oss", "cos", "obs", "wasabi", "spaces", "ceph")
_OTHER_SCHEMES = {
    "ssh": "sftp", "scp": "sftp", "s3a": "s3", "s3n": "s3", "gcs": "gs", "azure": "az", "abfs": "az", "wasb": "az",
}  # fmt: skip
_OF_CLOUDS = (
    (r"([^/.]+)\.s3[.-]([a-z0-9-]+)\.amazonaws\.com(/.*)?", r"s3://\1\3?region=\2"),
    (r"([^/.]+)\.s3\.amazonaws\.com(/.*)?", r"s3://\1\2"),
    (r"s3[.-]([a-z0-9-]+)\.amazonaws\.com/(.+)", r"s3://\2?region=\1"),
    (r"([a-z0-9]+)\.blob\.core\.windows\.net/(.+)", r"az://\2?account=\1"),
    (r"storage\.googleapis\.com/(.+)", r"gs://\1"),
)
"""Patterns for cloud bucket URLs as shown in a browser, each with the equivalent backstay location."""
_OF_PROVIDERS = re.compile(
    r"(?:(?P<bucket>[^/]+?)\.)?(?P<server>"
    r"s3\.(?P<region>[a-z0-9-]+)\.(?:backblazeb2\.com|wasabisys\.com|scw\.cloud|io\.cloud\.ovh\.[a-z]+)"
    r"|(?P<place>[a-z0-9-]+)\.(?:digitaloceanspaces|your-objectstorage|linodeobjects)\.com"
    r")(?:/(?P<path>.*))?"
)
"""Matches the host names of other S3-compatible providers, whose web consoles show the bucket name as a subdomain."""


def refuse_arn(text: str) -> None:
    """Raise `LocationInvalid` if `text` is a bucket ARN, as shown in the AWS console."""
    if found := _ARN.fullmatch(text):
        raise invalid("it is a bucket ARN", f"use `s3://{found[1]}`")


def refuse_other_syntax(text: str, parse: Callable[[str], object]) -> None:
    """Raise `LocationInvalid` if the location uses another tool's syntax, unless a local file with that name exists."""
    if os.path.lexists(text):
        return
    if (kind := text.partition(":")[0]) in _UNSUPPORTED and kind != text:
        why = f"backstay cannot write to `{kind}:`; if this is a local directory, prefix it with `./`"
        raise invalid(why, _instead_of(kind))
    if _OF_WINDOWS.match(text):
        raise invalid("it is a Windows path", _MOUNT_SHARE)
    place, is_of_borg, backup = text.partition("::")
    if is_of_borg and not place:
        raise invalid(
            "the repository path is missing before `::`. You do not need to specify a backup name, because backstay "
            "names backups automatically",
            "specify only the repository, for example /mnt/backups",
        )
    if is_of_borg and place and backup:
        raise invalid(
            "unlike borg, backstay does not use `::` to select a backup",
            f"use `{fragment('{} --at {}', place, backup)}`",
        )
    if meant := translated(text):
        parse(meant)  # This raises a more specific error if part of the location is missing.
        raise invalid(
            "backstay would interpret it as a local directory",
            f"use `{meant}`; if you meant a local directory, prefix it with `./`"
            + (f"; if it is an NFS share, {_MOUNT_SHARE}" if _OF_NFS.match(text) else ""),
        )


def refuse_server_as_bucket(text: str) -> None:
    """Raise `LocationInvalid` for a location such as `s3://s3.eu-west-1.amazonaws.com/bucket`."""
    if meant := _with_own_scheme(text):
        raise invalid("the location contains the server address instead of the bucket name", f"use `{meant}`")


def unknown_scheme(text: str, scheme: str, known: Collection[str]) -> errors.BackstayError:
    """Build the error for a location whose URL scheme is not in `known`."""
    if scheme in _SHARES:
        return invalid(f"backstay does not support `{scheme}://` locations directly", _MOUNT_SHARE)
    meant = _with_own_scheme(text)
    return invalid(
        f"`{scheme}://` is not one of {', '.join(known)}", f"use `{meant}`" if meant else _instead_of(scheme)
    )


def unknown_parameter(name: str, scheme: str, known: Collection[str]) -> errors.BackstayError:
    """Build the error for a location parameter that is not in `known`."""
    if "ca" in known and re.search("verify|insecure", name, re.IGNORECASE):
        step = "backstay always verifies the server certificate; specify the certificate or its CA with `ca=/path/of/ca.pem`"
    else:
        step = (
            f"use only these parameters: {', '.join(sorted(known))}"
            if known
            else "remove the `?` and everything after it"
        )
    return invalid(f"`{name}` is not a valid parameter for {scheme} locations", step)


def _instead_of(kind: str) -> str:
    """Return the suggested workaround for an unsupported storage type, or an empty string if there is none."""
    if kind in _SHARES:
        return _MOUNT_SHARE
    return _RCLONE if kind in _BY_RCLONE else ""


def _with_own_scheme(text: str) -> str:
    """Convert a URL such as `ssh://nas/srv/etcd` or `https://minio:9000/bucket/etcd` to a backstay location. Return an
    empty string if there is no equivalent.
    """
    scheme, _, rest = text.partition("://")
    if scheme in ("http", "https", "s3"):
        # The query string may contain a signature, which must not appear in error messages.
        plain = rest.partition("?")[0]
        for pattern, location in _OF_CLOUDS:
            if found := re.fullmatch(pattern, plain):
                return found.expand(location)
        if found := _OF_PROVIDERS.fullmatch(plain):
            inside = "/".join(filter(None, (found["bucket"], (found["path"] or "").strip("/"))))
            region = found["region"] or found["place"]
            return f"s3://{inside}?endpoint=https://{found['server']}&region={region}" if inside else ""
    if scheme in ("http", "https"):
        server, _, place = rest.partition("/")
        return f"s3://{place}?endpoint={scheme}://{server}" if place.strip("/") and "@" not in server else ""
    if scheme in ("b2", *_LIKE_S3) and "@" not in rest:
        return f"s3://{rest.partition('?')[0]}?endpoint={_B2 if scheme == 'b2' else 'https://SERVER'}"
    own = _OTHER_SCHEMES.get(scheme.lower(), "")
    return f"{own}://{rest}" if own and ":" not in rest.rpartition("@")[0] else ""


def translated(text: str) -> str:
    """Convert a location in another tool's syntax to backstay's syntax. Return an empty string if `text` is a local path."""
    kind, colon, rest = text.partition(":")
    if not colon or "/" in kind:
        return ""
    if kind == "sftp":
        return _over_ssh(rest) or f"sftp://{rest.lstrip('/')}"
    if kind in _SCHEMES:
        return _in_a_bucket(_SCHEMES[kind], rest)
    if kind == "b2":
        return f"s3://{rest.replace(':', '/', 1).replace('//', '/')}?endpoint={_B2}"
    if kind in _UNSUPPORTED:
        return "s3://BUCKET/PREFIX"
    return _over_ssh(text)


def _over_ssh(text: str) -> str:
    found = _REMOTE.fullmatch(text)
    if found is None:
        return ""
    user, path = f"{found['user']}@" if found["user"] else "", found["path"]
    if port := re.match(r"(\d{2,5})(?=/)", path):  # borg and curl put the port number after the colon.
        return f"sftp://{user}{found['host']}:{port[1]}{path[port.end() :]}"
    if "@" in path:
        # The text before the `@` may be a password, which must not appear in error messages.
        return "sftp://USER@HOST/DIR"
    return f"sftp://{user}{found['host']}/{path.lstrip('/') if path.startswith('/') else f'~/{path}'}"


def _in_a_bucket(scheme: str, rest: str) -> str:
    """Convert `bucket/prefix`, or restic's `bucket:/prefix` or `HOST/bucket/prefix`, to a backstay location."""
    server, is_url, path = rest.partition("://")
    if is_url:
        host, _, path = path.partition("/")
        return f"{scheme}://{path}?endpoint={server}://{host}"
    first, _, inside = rest.partition("/")
    if scheme == "s3" and "." in first and inside:
        return f"s3://{inside}" if first == _AWS else f"s3://{inside}?endpoint=https://{first}"
    bucket, _, prefix = rest.partition(":/") if ":/" in rest else (rest, "", "")
    return f"{scheme}://{bucket.strip('/')}{f'/{prefix}' if prefix else ''}"


def missing_directory(root: Path) -> errors.BackstayError:
    """Build the error for the missing directory `root`, with a hint about the likely cause."""
    location = str(root)
    here = "" if root.is_absolute() else f" in {Path.cwd()}"
    what, why, step = f"the directory `{root}` does not exist{here}", "", ""
    if file_status.is_file(root):
        what = f"`{root}` is a file, not a repository"
        step = "for a snapshot file, use `backstay snapshot restore`, `snapshot verify` or `snapshot status`"
    elif "$" in location:
        step = "the shell did not expand the variable in this path; do not enclose the path in single quotes"
    elif location.startswith("~"):
        step = "the shell did not expand the `~` in this path; do not enclose the path in quotes"
    elif point := unmounted(root):
        why, step = not_mounted(point)
    elif root.name == location:
        step = (
            f"{errors.StorageAbsent.kind.next_step}; if this is a repository name from backstay.toml, add --config FILE"
        )
    return errors.StorageAbsent(what, where=location, why=why, next_step=step)


def missing_driver(scheme: str, requirement: str, problem: ImportError) -> errors.BackstayError:
    """Build the error for a storage driver that is not installed. `requirement` is the name of the PyPI package that
    `scheme` needs.
    """
    return errors.StorageDriverMissing(
        f"{scheme}:// locations cannot be used on this host",
        why=f"the Python package `{problem.name}` is not installed",
        next_step=f"install the package: `{_install(requirement)}`",
    )


def _install(requirement: str) -> Command:
    """Return the command that installs a Python package into this backstay installation.

    Debian does not allow `pip install` outside a virtual environment, and the .deb, .rpm and archive distributions do
    not include pip.
    """
    prefix = Path(sys.prefix)
    if file_status.exists(prefix / "pipx_metadata.json"):
        inject = suggest(ROUTINE, "env PIPX_HOME={} pipx inject {} {}", prefix.parent.parent, prefix.name, requirement)
        return fragment("sudo {}", inject) if prefix.stat().st_uid == 0 else inject
    if file_status.exists(prefix / "uv-receipt.toml"):
        return suggest(ROUTINE, "uv pip install --python {} {}", sys.executable, requirement)
    if find_spec("pip") is None:
        return suggest(ROUTINE, "pip install --no-deps --target {} {}", Path(__file__).parents[2], requirement)
    return suggest(ROUTINE, "{} -m pip install {}", sys.executable, requirement)
