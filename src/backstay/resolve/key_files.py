"""Read a private key from a file, a pipe or standard input without writing it to disk."""

import os
import stat
import sys
import threading
from collections.abc import Mapping
from typing import Self

from backstay.runtime.small_files import LARGEST_BYTES, read_small

STANDARD_INPUT = ("-", "/dev/stdin", "/dev/fd/0")
PASTED = "the pasted text"
"""The display name for a key that the user pasted at a prompt."""

_streams: dict[object, bytes] = {}
"""The cached content of each pipe, because a command needs its key several times but a pipe can be read only once."""
_prompted: dict[object, str] = {}
_lock = threading.Lock()


class HeldKey(str):
    """An `--identity` value whose key is held in memory in `text`. The string value is only the name, so that messages
    do not reveal the key.
    """

    text: str

    @classmethod
    def of(cls, name: str, text: str) -> Self:
        """Create a key with the given display name and text."""
        key = cls(name)
        key.text = text
        return key


def read_key_file(name: str) -> bytes:
    """Return the content of a key file or pipe. Pipes are read once and cached. Raises `OSError`."""
    with _lock:
        if name in STANDARD_INPUT:
            if sys.stdin not in _streams:
                _streams[sys.stdin] = sys.stdin.buffer.read(LARGEST_BYTES)
            return _streams[sys.stdin]
        path = expand_home(name, os.environ)
        status = os.stat(path)
        if stat.S_ISREG(status.st_mode):
            return read_small(path)
        pipe = (os.path.realpath(path), status.st_ino)
        if pipe not in _streams:
            _streams[pipe] = read_small(path)
        return _streams[pipe]


def replace_standard_input(key: HeldKey) -> None:
    """Make `-` (standard input) refer to a key that the user supplied at a prompt, either by pasting it or by entering
    a file name.
    """
    _streams[sys.stdin] = key.text.encode()
    _prompted[sys.stdin] = str(key)


def is_standard_input(path: str) -> bool:
    """Check whether `-` refers to the file at `path`, either through shell redirection or because the user entered the
    path at a prompt.
    """
    try:
        source = os.stat(_prompted[sys.stdin]) if sys.stdin in _prompted else os.fstat(sys.stdin.fileno())
        return os.path.samestat(source, os.stat(path))
    except OSError:
        return False


def is_lasting(name: str) -> bool:
    """Check whether `name` is a regular file from which a later command could read the same key."""
    is_descriptor = name in STANDARD_INPUT or name.startswith(("/dev/fd/", "/proc/self/"))
    return not is_descriptor and os.path.isfile(os.path.expanduser(name))


def expand_home(name: str, environment: Mapping[str, str]) -> str:
    """Expand `~` in `name`. Under sudo, use the invoking user's home directory unless the file exists only in root's."""
    own = os.path.expanduser(name)
    if not name.startswith("~/") or not environment.get("SUDO_USER"):
        return own
    callers = os.path.expanduser(f"~{environment['SUDO_USER']}{name[1:]}")
    return own if os.path.exists(own) and not os.path.exists(callers) else callers
