"""A file in the data directory that keeps every etcd from starting on it.

Anybody may start a container or a pod during a recovery, and neither has a setting that forbids it. But etcd 3.4 to 3.7 exits
before it opens any data if the directory has a file called `proxy`, which etcd 2 used as the name of a directory.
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
    """Whether the directory has the file."""
    return file_status.is_file(data_directory / NAME)


def create(data_directory: Path, disk: Disk) -> None:
    """Create the file, unless the directory is missing."""
    if file_status.is_dir(data_directory) and not file_status.exists(data_directory / NAME):
        write_durable(disk, data_directory / NAME, _TEXT, mode=0o644)


def remove(data_directory: Path, disk: Disk) -> None:
    """Remove the file, if it exists."""
    if is_held(data_directory):
        with translated(data_directory):
            (data_directory / NAME).unlink()
            disk.sync_directory(data_directory)


@contextmanager
def carried_over(data_directory: Path, exchanges: Sequence[DirectoryExchange], disk: Disk) -> Iterator[None]:
    """Around an exchange: the data directory has the file all the time, and the old data is kept without it."""
    whole = [exchange for exchange in exchanges if exchange.live == data_directory and not exchange.parts]
    for directory in [exchange.restored for exchange in whole] or [data_directory]:
        create(directory, disk)
    yield
    for exchange in whole:
        remove(exchange.kept, disk)
