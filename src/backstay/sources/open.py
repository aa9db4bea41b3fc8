"""Opens a source other than a repository: a running etcd (`live`), a data directory or a file.

This module is used by `resolve.sources`, which adds support for repositories, and by jobs that open their own files.
For `live`, the caller must provide a client. gRPC is imported only in that case.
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
"""The source name that refers to a running etcd. To open a file with the same name, the user must specify `./live`."""


def open_direct(
    text: str,
    *,
    connect: Callable[[], Client] | None = None,
    unpacking: Unpacking | None = None,
    in_part: bool = False,
) -> Source:
    """Open the source named by `text`: a file, a data directory or `live`, for which `connect` creates the client.

    Compressed or encrypted files are opened using `unpacking`. An ordinary directory that contains a single snapshot
    also works. If `in_part` is true, keys that the etcd user is not permitted to read are omitted. Errors from
    `open_store` and `connect` are propagated.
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
    """Check whether `text` is a repository URL or a directory that contains a repository."""
    scheme, separator, _ = text.partition("://")
    return scheme in SCHEMES if separator else text != LIVE and file_status.is_file(Path(text) / DESCRIPTION)
