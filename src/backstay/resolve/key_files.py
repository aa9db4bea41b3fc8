"""Reads a secret key from wherever a shell can offer it: a file, a pipe, or standard input. Nothing is written to a disk."""

import os
import stat
import sys
import threading
from collections.abc import Mapping
from typing import Self

from backstay.runtime.small_files import LARGEST_BYTES, read_small

STANDARD_INPUT = ("-", "/dev/stdin", "/dev/fd/0")
PASTED = "the pasted text"
"""The name of a key that the user has pasted at a prompt."""

_streams: dict[object, bytes] = {}
"""What each pipe has delivered. A command needs its key several times, but a pipe can be read only once."""
_prompted: dict[object, str] = {}
_lock = threading.Lock()


class HeldKey(str):
    """A value of --identity whose `text` is in memory. The string itself is only its name, so no message can show the key."""

    text: str

    @classmethod
    def of(cls, name: str, text: str) -> Self:
        """The key `text` under `name`."""
        key = cls(name)
        key.text = text
        return key


def read_key_file(name: str) -> bytes:
    """The content of a file, or what a pipe has delivered to this process. Raises `OSError`."""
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
    """Let `-` stand for the key that the user has pasted at a prompt, or whose file the user has named there."""
    _streams[sys.stdin] = key.text.encode()
    _prompted[sys.stdin] = str(key)


def is_standard_input(path: str) -> bool:
    """Check whether `-` stands for the file at `path`, because the shell has redirected it or the user has named it."""
    try:
        source = os.stat(_prompted[sys.stdin]) if sys.stdin in _prompted else os.fstat(sys.stdin.fileno())
        return os.path.samestat(source, os.stat(path))
    except OSError:
        return False


def is_lasting(name: str) -> bool:
    """Whether another command would find the same key under `name`."""
    is_descriptor = name in STANDARD_INPUT or name.startswith(("/dev/fd/", "/proc/self/"))
    return not is_descriptor and os.path.isfile(os.path.expanduser(name))


def expand_home(name: str, environment: Mapping[str, str]) -> str:
    """`name` without `~`. Under sudo, that is the home of the person who types, unless only root's home has the file."""
    own = os.path.expanduser(name)
    if not name.startswith("~/") or not environment.get("SUDO_USER"):
        return own
    callers = os.path.expanduser(f"~{environment['SUDO_USER']}{name[1:]}")
    return own if os.path.exists(own) and not os.path.exists(callers) else callers
