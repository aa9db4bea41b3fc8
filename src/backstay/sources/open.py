"""Opens the source that a user has named, unless it is a repository: `live`, a data directory, or a file.

`resolve.sources`, which also opens repositories, uses this module, and jobs use it for their own files. For `live`, the caller
must provide a client; gRPC is loaded only in this case.
"""

from collections.abc import Callable
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.repository.object_names import DESCRIPTION
from backstay.runtime import file_status
from backstay.snapshot.opened import Unpacking, open_store
from backstay.sources.source import Source
from backstay.sources.stored import StoredSource
lazy from backstay.blobs.location import SCHEMES
lazy from backstay.etcd.client import Client
lazy from backstay.sources.live import LiveSource

LIVE = "live"
"""The name for a running etcd. To open a file with this name, a user writes `./live`."""


def open_direct(
    text: str,
    *,
    connect: Callable[[], Client] | None = None,
    unpacking: Unpacking | None = None,
    in_part: bool = False,
) -> Source:
    """The source for `text`: `live` (`connect` creates the client), a file, or a data directory.

    A file may be packed or encrypted; it is opened with `unpacking`. A directory with a single snapshot in it stands for
    that snapshot. With `in_part`, keys that the user of a running etcd may not read are left out. Raises the errors of `open_store`
    and `connect`.
    """
    if text == LIVE:
        if connect is None:
            raise errors.SourceUnknown(
                "this command cannot read from a running etcd (`live`)",
                where=text,
                next_step="specify a snapshot file or a data directory",
            )
        return LiveSource(connect(), in_part=in_part)
    if "://" in text:
        raise errors.SourceUnknown(
            f"`{text}` is a network address, not a file or directory",
            where=text,
            next_step=f"to read from this etcd, specify `{LIVE}` instead of the address and add "
            f"`{fragment('--endpoints {}', text)}`",
        )
    return StoredSource(open_store(Path(text), unpacking=unpacking))


def is_repository_text(text: str) -> bool:
    """Whether `text` is the address of a repository, or a directory that contains a repository."""
    scheme, separator, _ = text.partition("://")
    return scheme in SCHEMES if separator else text != LIVE and file_status.is_file(Path(text) / DESCRIPTION)
