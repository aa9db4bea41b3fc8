"""Durable writes to disk for all of backstay: temporary name, fsync, rename, fsync of the directory.

A file or directory appears under its final name complete or not at all, even if a process is killed. If several processes write
the same target at once, the first one to finish succeeds, and the others get an error. An existing file is overwritten only if
`replaces` is set. `Disk` is the interface for all durable steps.

    disk            performs the single steps
    writing         writes whole files and directories with these steps
    replacement     keeps links, owner and mode of a replaced file
    temporary       names for incomplete files
    released        removes leftovers of older releases
    refusals        turns errors of the operating system into declared errors
    shortcomings    warns if a file system does not support a step
    room            checks for free space before writing
    place           the directory for large temporary files
    flushing        syncs a large file while it is written
"""

from typing import TYPE_CHECKING

from backstay.lazy_names import lazy_names

if TYPE_CHECKING:
    from backstay.durable.disk import Buffers, Disk, LocalDisk
    from backstay.durable.place import scratch_place
    from backstay.durable.refusals import missing_directory, refuse_occupied, target_error, translated
    from backstay.durable.replacement import copy_access, replaced_file
    from backstay.durable.room import free_bytes, require_room
    from backstay.durable.temporary import (
        Held,
        hold_directory,
        hold_file,
        is_temporary,
        leftover_bytes,
        remove_leftovers,
        scratch_directory,
    )
    from backstay.durable.writing import (
        DurableFile,
        durable_directory,
        durable_file,
        make_directories,
        make_parents,
        rewrite,
        write_durable,
    )

__all__ = [
    "Buffers",
    "Disk",
    "DurableFile",
    "Held",
    "LocalDisk",
    "copy_access",
    "durable_directory",
    "durable_file",
    "free_bytes",
    "hold_directory",
    "hold_file",
    "is_temporary",
    "leftover_bytes",
    "make_directories",
    "make_parents",
    "missing_directory",
    "refuse_occupied",
    "remove_leftovers",
    "replaced_file",
    "require_room",
    "rewrite",
    "scratch_directory",
    "scratch_place",
    "target_error",
    "translated",
    "write_durable",
]

# Load each module on first use: most importers need only the functions that make errors, and not the modules that write.
__getattr__ = lazy_names(
    __name__,
    {
        "Buffers": "disk",
        "Disk": "disk",
        "LocalDisk": "disk",
        "scratch_place": "place",
        "missing_directory": "refusals",
        "refuse_occupied": "refusals",
        "target_error": "refusals",
        "translated": "refusals",
        "copy_access": "replacement",
        "replaced_file": "replacement",
        "free_bytes": "room",
        "require_room": "room",
        "Held": "temporary",
        "hold_directory": "temporary",
        "hold_file": "temporary",
        "is_temporary": "temporary",
        "leftover_bytes": "temporary",
        "remove_leftovers": "temporary",
        "scratch_directory": "temporary",
        "DurableFile": "writing",
        "durable_directory": "writing",
        "durable_file": "writing",
        "make_directories": "writing",
        "make_parents": "writing",
        "rewrite": "writing",
        "write_durable": "writing",
    },
)
