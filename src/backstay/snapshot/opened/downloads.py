"""File naming for downloaded snapshots.

The local path of a download ends with its URL, so that messages can show the URL instead of a temporary file name:

    DIRECTORY/s3:/bucket/etcd/on-demand-1796094900.zip   downloaded from s3://bucket/etcd/on-demand-1796094900.zip
    DIRECTORY/address                                    the full URL for commands, including `?endpoint=...`
"""

import re
from pathlib import Path

ADDRESS_FILE = "address"
_DOWNLOAD = re.compile(r"(.*?)/(s3|gs|az|sftp):/(.*)")


def path_of(address: str, directory: Path) -> Path:
    """Return the path in `directory` to which the URL `address` is downloaded. The URL must not include query parameters."""
    return directory.joinpath(*(part for part in address.split("/") if part != ".."))


def shown(path: Path) -> str:
    """Return the display name of `path`, which is the original URL for a downloaded file and the path itself otherwise."""
    found = _DOWNLOAD.fullmatch(str(path))
    return f"{found[2]}://{found[3]}" if found else str(path)


def typed(path: Path) -> str:
    """Return the name of `path` for use in a suggested command. For a downloaded file, this is its full URL, because
    the local copy will have been deleted.
    """
    found = _DOWNLOAD.fullmatch(str(path))
    try:
        return Path(found[1], ADDRESS_FILE).read_text() if found else str(path)
    except OSError, ValueError:
        return str(path)
