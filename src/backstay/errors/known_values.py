"""The context for filling in suggested commands: what the current command operates on and how it was invoked.

For example, code that finds a corrupt object does not know the name that the user gave for the repository, so a caller
provides it:

    with known(repository="near"):
        verify(repository)          # its errors and findings suggest `backstay repair near`

A new thread does not inherit this context unless its function is wrapped in `with_known_values`.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import NamedTuple, TypedDict, Unpack


class Subjects(TypedDict, total=False):
    """The targets of the current command, such as its cluster, repository or file, written as the user would type them.
    A field is empty if the command has several targets of that kind.
    """

    cluster: str
    repository: str
    source: str
    """Any source that `backstay keys` can read."""
    file: str
    """The snapshot file that is being read."""
    directory: str
    """The data directory that is being read."""
    certificates: str
    """The certificate directory of a `backstay pki` command."""
    local_cluster: str
    """The directory of a cluster created by `backstay cluster up`."""
    download: tuple[str, str]
    """For a file that was downloaded from a bucket, the path of the temporary local copy and the original URL."""


class Shell(NamedTuple):
    """The environment in which the user will run a suggested command. This includes any options that the suggestion
    needs to act on the same target as the current command.
    """

    program: str = "backstay"
    uses_sudo: bool = True
    user: str = ""
    """The user that backstay must run as, if not the logged-in user. Most suggested backstay commands are then prefixed
    with sudo.
    """
    config: str = ""
    state_directory: str = ""
    statefulset: str = ""
    """When running in a pod, the shell-quoted options that `doctor` and `recover` need to reach that pod."""
    data_dir: str = ""
    """The `--data-dir` value that `doctor` and `recover` need to select this etcd instance on a host that runs several."""
    hidden_from_sudo: frozenset[str] = frozenset()
    """The binaries in /usr/local/bin that sudo cannot find because that directory is not in its search path."""
    owns_etcd: bool = False
    """Whether this user started etcd manually and therefore does not need sudo to access its files and backups."""
    shorten: Callable[[str, str, str], str] | None = None
    """A function that shortens a suggested command by removing the arguments that the configuration file makes
    redundant. It is called with `config`, the command name and the arguments.
    """

    def path_of(self, program: str) -> str:
        """Return the name or full path with which sudo can run `program`."""
        return f"/usr/local/bin/{program}" if program in self.hidden_from_sudo else program

    @property
    def launcher(self) -> tuple[str, ...]:
        """The command prefix that runs backstay as `user`."""
        if not (self.user and self.uses_sudo):
            return (self.program,)
        return ("sudo", *(() if self.user == "root" else ("-u", self.user)), self.path_of(self.program))


_subjects: ContextVar[tuple[Subjects, ...]] = ContextVar("subjects", default=())
_shell: ContextVar[Shell | None] = ContextVar("shell", default=None)


def known_subjects() -> Subjects:
    """Return the merged values of all enclosing `known` blocks. The innermost block takes precedence."""
    merged: Subjects = {}
    for subjects in _subjects.get():
        merged |= subjects
    return merged


def current_shell() -> Shell:
    """Return the `Shell` of the innermost `typed_in` block, or the default."""
    return _shell.get() or Shell()


@contextmanager
def known(**subjects: Unpack[Subjects]) -> Iterator[None]:
    """Use `subjects`, such as the cluster or repository name, to fill in the placeholders of any command that backstay
    suggests within the `with` block.

    The blocks do not have to be nested: they may exit in any order, and on any thread.
    """
    _subjects.set((*filter(None, _subjects.get()), subjects))
    try:
        yield
    finally:
        subjects.clear()  # type: ignore[attr-defined]  # every key is optional


@contextmanager
def typed_in(shell: Shell) -> Iterator[None]:
    """Format the commands that are suggested within the block for `shell`."""
    token = _shell.set(shell)
    try:
        yield
    finally:
        _shell.reset(token)


def selecting(data_dir: str) -> AbstractContextManager[None]:
    """Make the `doctor` and `recover` commands suggested within the block select `data_dir` by default, unless it is empty."""
    return typed_in(current_shell()._replace(data_dir=data_dir))


def owning_etcd(is_owner: bool) -> AbstractContextManager[None]:
    """Specify whether the user started etcd manually, which determines whether commands suggested within the block need sudo."""
    return typed_in(current_shell()._replace(owns_etcd=is_owner))


def with_known_values[**Arguments, Result](function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Wrap `function` so that it runs with the caller's current context for suggested commands, even on another thread."""
    subjects, shell = known_subjects(), current_shell()

    def call(*arguments: Arguments.args, **keywords: Arguments.kwargs) -> Result:
        with known(**subjects), typed_in(shell):
            return function(*arguments, **keywords)

    return call
