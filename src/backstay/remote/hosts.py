"""The hosts of --hosts. Access, versions and clocks are checked before anything else."""

import socket
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from functools import partial

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import Command, fragment
from backstay.remote.ssh import LOCAL_COMMAND, Caller, RemoteHost, ssh_command
from backstay.runtime.workers import ThreadedWorkers
from backstay.text.values import span_text

MAX_CLOCK_SKEW = timedelta(minutes=5)
"""A new certificate is valid from this long before its creation."""
_UNLIMITED = timedelta(days=7)
"""Each step on a host has its own deadline."""


@dataclass(frozen=True, slots=True)
class Hosts:
    """The hosts by their names for ssh, in the order of the option."""

    names: tuple[str, ...]
    connected: Mapping[str, RemoteHost]
    unreachable: Mapping[str, BackstayError]
    statefulset: Command | None = None
    """If the hosts are the pods of a StatefulSet: the options that name it."""

    def __getitem__(self, name: str) -> RemoteHost:
        return self.connected[name]

    @property
    def option(self) -> Command:
        """For a suggested command."""
        return self.statefulset or fragment("--hosts {}", ",".join(self.names))

    def attempt[Result](
        self, work: Callable[[RemoteHost], Result], names: Iterable[str] | None = None
    ) -> Mapping[str, Result | BackstayError]:
        """Run `work` for these hosts at once, by default for all that answer. Returns the result or the error of each."""
        jobs = {name: partial(work, self[name]) for name in (self.connected if names is None else names)}
        return ThreadedWorkers().work(jobs, _UNLIMITED.total_seconds())

    def run[Result](
        self, work: Callable[[RemoteHost], Result], names: Iterable[str] | None = None
    ) -> dict[str, Result]:
        """Like `attempt`, but raises the first error after all hosts have answered."""
        results = {}
        for name, result in self.attempt(work, names).items():
            if isinstance(result, BackstayError):
                raise result
            results[name] = result
        return results

    def clock_problem(self) -> BackstayError | None:
        """The error if the clocks of two hosts are too far apart. The clock of this machine does not matter."""
        ordered = sorted(self.connected.values(), key=lambda host: host.clock_offset)
        skew = timedelta(seconds=round(ordered[-1].clock_offset - ordered[0].clock_offset) if ordered else 0)
        if skew <= MAX_CLOCK_SKEW:
            return None
        return errors.HostsDiffer(
            f"the clock on {ordered[-1].name} is {span_text(skew)} ahead of the clock on {ordered[0].name}",
            next_step="synchronise the clocks, then rerun the command",
        )


def parse_names(text: str) -> tuple[str, ...]:
    """The names in the value of --hosts. Raises `Usage`."""
    names = tuple(name.strip() for name in text.split(","))
    if not all(names) or len(set(names)) < len(names):
        raise errors.Usage(
            "--hosts contains an empty host name" if not all(names) else "--hosts lists the same host twice",
            next_step="list each host once, in the form that ssh accepts: --hosts cp1,cp2,admin@cp3",
        )
    return names


@contextmanager
def connect(names: Sequence[str], caller: Caller) -> Iterator[Hosts]:
    """Start a session on each host, one after the other, because ssh and sudo may ask questions.

    Raises `HostsDiffer`, `HostRefused`, and `HostUnreachable` if no host answers.
    """
    connected: dict[str, RemoteHost] = {}
    unreachable: dict[str, BackstayError] = {}
    with ExitStack() as sessions:
        for name in names:
            try:
                connected[name] = sessions.enter_context(_start_session(name, caller))
            except errors.HostUnreachable as problem:
                unreachable[name] = problem
        if not connected:
            raise unreachable[names[0]]
        yield Hosts(tuple(names), connected, unreachable)


def _start_session(name: str, caller: Caller) -> RemoteHost:
    try:
        return RemoteHost(name, ssh_command(name), caller)
    except errors.HostUnreachable:
        own = socket.gethostname()
        if name not in (own, own.partition(".")[0]):
            raise
    return RemoteHost(name, LOCAL_COMMAND, caller)  # many hosts have no key for themselves
