"""Manages a marker file that prevents etcd from starting on a data directory.

A container or pod can be started at any time during a recovery, and neither has a setting to prevent that. However,
etcd 3.4 to 3.7 exits before opening any data if the directory contains a file named `proxy`, a name that etcd 2 used
for a directory.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from backstay.durable import Disk, translated, write_durable
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.runtime import file_status

NAME = "proxy"
_TEXT = (
    b"etcd does not start while this file exists. `backstay recover` removes it, also with --resume or --rollback.\n"
)


def is_held(data_directory: Path) -> bool:
    """Check whether the data directory contains the marker file that prevents etcd from starting."""
    return file_status.is_file(data_directory / NAME)


def create(data_directory: Path, disk: Disk) -> None:
    """Create the marker file that prevents etcd from starting, unless the data directory does not exist."""
    if file_status.is_dir(data_directory) and not file_status.exists(data_directory / NAME):
        write_durable(disk, data_directory / NAME, _TEXT, mode=0o644)


def remove(data_directory: Path, disk: Disk) -> None:
    """Remove the marker file that prevents etcd from starting, if it exists."""
    if is_held(data_directory):
        with translated(data_directory):
            (data_directory / NAME).unlink()
            disk.sync_directory(data_directory)


@contextmanager
def carried_over(data_directory: Path, exchanges: Sequence[DirectoryExchange], disk: Disk) -> Iterator[None]:
    """Prevent etcd from starting while its data directory is swapped, by ensuring that the directory contains the
    marker file that blocks startup throughout the swap. Afterwards, the marker is removed from the old data.
    """
    whole = [exchange for exchange in exchanges if exchange.live == data_directory and not exchange.parts]
    for directory in [exchange.restored for exchange in whole] or [data_directory]:
        create(directory, disk)
    yield
    for exchange in whole:
        remove(exchange.kept, disk)
