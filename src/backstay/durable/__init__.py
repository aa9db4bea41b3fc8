"""Durable writes to disk for all of backstay: temporary name, fsync, rename, fsync of the directory.

A file or directory appears under its final name complete or not at all, even if a process is killed. If several processes write
the same target at once, the first one to finish succeeds, and the others get an error. An existing file is overwritten only if
`replaces` is set. `Disk` is the interface for all durable steps.

    disk                    performs the single steps
    atomic_write            writes whole files and directories with these steps
    replacement             keeps links, owner and mode of a replaced file
    temporary               names for incomplete files
    state_directory         the paths in the state directory of a host
    notes                   small files that are kept even on a full disk, in `shared_memory`
    os_errors               turns errors of the operating system into declared errors
    unsupported_operations  warns if a file system does not support a step
    room                    grants room to every writer; `etcd_disks` and `eviction` find the limits
    free_space              asks for room before long work
    pacing                  writes and deletes in small steps on etcd's disk
    nameless_file           temporary files that no kill leaves behind
    scratch                 the directory for large temporary files
    writeback               syncs a large file while it is written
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
