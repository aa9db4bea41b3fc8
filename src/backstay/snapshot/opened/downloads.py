"""The names of snapshots that were downloaded.

The path of a download ends with its address, so that messages can name the address instead of a temporary file:

    DIRECTORY/s3:/bucket/etcd/on-demand-1796094900.zip      the download of s3://bucket/etcd/on-demand-1796094900.zip
    DIRECTORY/address                                       the address as a command needs it, with `?endpoint=...`
"""

import re
from pathlib import Path

ADDRESS_FILE = "address"
_DOWNLOAD = re.compile(r"(.*?)/(s3|gs|az|sftp):/(.*)")


def path_of(address: str, directory: Path) -> Path:
    """The place in `directory` for the download of `address`, which has no parameters."""
    return directory.joinpath(*(part for part in address.split("/") if part != ".."))


def shown(path: Path) -> str:
    """The name of `path` for people: the address of a download, else the path itself."""
    found = _DOWNLOAD.fullmatch(str(path))
    return f"{found[2]}://{found[3]}" if found else str(path)


def typed(path: Path) -> str:
    """The name of `path` for a command that runs later, when a download is gone."""
    found = _DOWNLOAD.fullmatch(str(path))
    try:
        return Path(found[1], ADDRESS_FILE).read_text() if found else str(path)
    except OSError, ValueError:
        return str(path)
