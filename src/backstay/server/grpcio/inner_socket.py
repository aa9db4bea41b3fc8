"""The unix socket between the multiplexer and grpcio. It has no path, so that no other process can find it.

grpcio can only listen on a path. So the path exists for a moment, in a private directory, and is then deleted. The multiplexer
connects through an open descriptor of the socket's inode, by `/proc/self/fd`. If the process is killed, no file remains.
"""

import os
import tempfile
from collections.abc import Callable
from pathlib import Path

from backstay import errors

OWN_DESCRIPTORS = "/proc/self/fd"
_NAME = "inner"


class InnerSocket:
    """The inner socket of one server. It works only on Linux."""

    def __init__(self) -> None:
        self._descriptor = -1

    @property
    def path(self) -> str:
        """The path to connect to. It is valid only in this process."""
        assert self._descriptor >= 0, "call `listen` first"
        return f"{OWN_DESCRIPTORS}/{self._descriptor}"

    def listen(self, bind: Callable[[str], object]) -> None:
        """Call `bind` with a path on which it must listen, then delete the path. Raises `ListeningFailed`."""
        folder = ""
        try:
            folder = tempfile.mkdtemp(prefix="backstay-")
            directory = os.open(folder, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                # The path of a socket must be short, and `place` may be too long.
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
        """Close the socket's descriptor. It may be called twice."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
