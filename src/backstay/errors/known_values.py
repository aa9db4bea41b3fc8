"""The values that suggested commands get without being told: what the running command works on, and how it was started.

Code that finds a damaged object does not know under which name the user has given the repository. The caller that does says so:

    with known(repository="near"):
        verify(repository)          # its errors and findings suggest `backstay repair near`

A new thread knows nothing, unless its function is wrapped in `with_known_values`.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import NamedTuple, TypedDict, Unpack


class Subjects(TypedDict, total=False):
    """What the work is about, as the user would type it. An empty value means that there are several."""

    cluster: str
    repository: str
    source: str
    """Whatever `backstay keys` can read."""
    file: str
    """A snapshot that is read."""
    directory: str
    """A data directory that is read."""
    certificates: str
    """The directory of `pki`."""
    local_cluster: str
    """The directory of `cluster up`."""
    download: tuple[str, str]
    """A temporary copy of a file in a bucket, and the address of that file."""


class Shell(NamedTuple):
    """Where a command is typed, and the options that it needs there to mean what the running command means."""

    program: str = "backstay"
    uses_sudo: bool = True
    user: str = ""
    """The user who must run backstay, if that is not the person who types: each command of backstay then begins with sudo."""
    config: str = ""
    state_directory: str = ""
    statefulset: str = ""
    """For advice from a pod: the options with which `doctor` and `recover` reach it, already quoted."""
    data_dir: str = ""
    """On a host with several etcds: the --data-dir with which `doctor` and `recover` select the same one."""
    hidden_from_sudo: frozenset[str] = frozenset()
    """The programs in /usr/local/bin, if sudo does not search there."""
    owns_etcd: bool = False
    """Whether this user has started etcd by hand, and so needs no sudo for its files and its backups."""
    shorten: Callable[[str, str, str], str] | None = None
    """Takes `config`, a command and its arguments. Returns the arguments without what that configuration implies."""

    def path_of(self, program: str) -> str:
        """The name under which sudo finds `program`."""
        return f"/usr/local/bin/{program}" if program in self.hidden_from_sudo else program

    @property
    def launcher(self) -> tuple[str, ...]:
        """The words that start backstay as `user`."""
        if not (self.user and self.uses_sudo):
            return (self.program,)
        return ("sudo", *(() if self.user == "root" else ("-u", self.user)), self.path_of(self.program))


_subjects: ContextVar[tuple[Subjects, ...]] = ContextVar("subjects", default=())
_shell: ContextVar[Shell | None] = ContextVar("shell", default=None)


def known_subjects() -> Subjects:
    """The subjects of all `known` blocks around the caller. The innermost block wins."""
    merged: Subjects = {}
    for subjects in _subjects.get():
        merged |= subjects
    return merged


def current_shell() -> Shell:
    """The shell of the innermost `typed_in` block."""
    return _shell.get() or Shell()


@contextmanager
def known(**subjects: Unpack[Subjects]) -> Iterator[None]:
    """Commands that are suggested in this block name these subjects. Blocks may end in any order, and in another thread."""
    _subjects.set((*filter(None, _subjects.get()), subjects))
    try:
        yield
    finally:
        subjects.clear()  # type: ignore[attr-defined]  # every key is optional


@contextmanager
def typed_in(shell: Shell) -> Iterator[None]:
    """Commands that are suggested in this block are written for `shell`."""
    token = _shell.set(shell)
    try:
        yield
    finally:
        _shell.reset(token)


def selecting(data_dir: str) -> AbstractContextManager[None]:
    """`doctor` and `recover` get this --data-dir, if it is not empty, when they are suggested in this block."""
    return typed_in(current_shell()._replace(data_dir=data_dir))


def owning_etcd(is_owner: bool) -> AbstractContextManager[None]:
    """Commands that are suggested in this block are for a user who has started etcd by hand, or for one who has not."""
    return typed_in(current_shell()._replace(owns_etcd=is_owner))


def with_known_values[**Arguments, Result](function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """`function` for another thread, where it knows what the caller knows now."""
    subjects, shell = known_subjects(), current_shell()

    def call(*arguments: Arguments.args, **keywords: Arguments.kwargs) -> Result:
        with known(**subjects), typed_in(shell):
            return function(*arguments, **keywords)

    return call
