"""Durable writes for all of backstay: write to a temporary name, fsync, rename, then fsync the directory.

A file or directory appears under its final name complete or not at all, even if the process is killed. Unless
`replaces` is set, an existing file is not overwritten, and if several processes write the same target concurrently,
normally only the first to finish succeeds. `Disk` is the interface for the underlying file system operations.

    disk                    individual file system operations
    atomic_write            atomic writes of whole files and directories
    replacement             preserves the links, owner and mode of a replaced file
    temporary               names for incomplete files
    state_directory         paths in a host's state directory
    notes                   small state files that fall back to `shared_memory` if the disk is full
    os_errors               converts OS errors to backstay errors
    unsupported_operations  warns if a file system does not support an operation
    room                    enforces the space limits found by `etcd_disks` and `eviction`
    free_space              checks free space before long operations
    pacing                  throttles writes and deletions on etcd's disk
    nameless_file           anonymous temporary files
    scratch                 the directory for large temporary files
    writeback               syncs a large file while it is being written
"""

lazy from backstay.durable.atomic_write import (
    DurableFile,
    durable_directory,
    durable_file,
    make_directories,
    make_parents,
    rewrite,
    temporary_file,
    write_durable,
)
lazy from backstay.durable.disk import Buffers, Disk, LocalDisk
lazy from backstay.durable.free_space import free_bytes, require_room
lazy from backstay.durable.os_errors import missing_directory, refuse_occupied, target_error, translated
lazy from backstay.durable.replacement import copy_access, replaced_file
lazy from backstay.durable.scratch import scratch_place
lazy from backstay.durable.temporary import (
    Held,
    hold_directory,
    hold_file,
    is_temporary,
    remove_leftovers,
    scratch_directory,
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
    "temporary_file",
    "translated",
    "write_durable",
]
