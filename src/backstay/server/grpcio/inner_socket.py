"""The internal Unix socket between the multiplexer and grpcio. The socket is unlinked so that other processes cannot
find it.

grpcio can only listen on a path, so the socket is created in a private directory and then immediately unlinked. The
multiplexer connects through `/proc/self/fd`, using an open file descriptor for the socket's inode. No file is left
behind if the process is killed.
"""

import os
import tempfile
from collections.abc import Callable
from pathlib import Path

from backstay import errors

OWN_DESCRIPTORS = "/proc/self/fd"
_NAME = "inner"


class InnerSocket:
    """The internal Unix socket on which grpcio listens. Linux only."""

    def __init__(self) -> None:
        self._descriptor = -1

    @property
    def path(self) -> str:
        """The `/proc/self/fd` path of the socket, which is valid only in this process."""
        assert self._descriptor >= 0, "call `listen` first"
        return f"{OWN_DESCRIPTORS}/{self._descriptor}"

    def listen(self, bind: Callable[[str], object]) -> None:
        """Call `bind` with a temporary path to listen on, and then unlink the path. Raises `ListeningFailed` on error."""
        folder = ""
        try:
            folder = tempfile.mkdtemp(prefix="backstay-")
            directory = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                # Unix socket paths are limited in length, so refer to the temporary directory by its file descriptor.
                bind(f"{OWN_DESCRIPTORS}/{directory}/{_NAME}")
                self._descriptor = os.open(_NAME, os.O_PATH | os.O_CLOEXEC, dir_fd=directory)
                os.unlink(_NAME, dir_fd=directory)
            finally:
                os.close(directory)
        except (OSError, RuntimeError) as problem:
            why = getattr(problem, "strerror", None) or str(problem)
            where = folder or tempfile.gettempdir()
            raise errors.ListeningFailed(
                "cannot create the server's temporary socket",
                where=where,
                why=why,
                next_step="set TMPDIR to a directory that the current user can write to",
            ) from problem
        finally:
            if folder:
                Path(folder).rmdir()

    def close(self) -> None:
        """Close the socket's file descriptor. This method is idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
