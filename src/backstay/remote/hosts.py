"""Connects to the hosts listed in --hosts, and checks access, versions and clocks."""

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
"""The maximum allowed clock difference between hosts. New certificates are backdated by this amount."""
_UNLIMITED = timedelta(days=7)
"""An effectively unlimited timeout, because each step on a host has its own deadline."""


@dataclass(frozen=True, slots=True)
class Hosts:
    """The hosts of a multi-host command, identified by their SSH names in the order given in --hosts."""

    names: tuple[str, ...]
    connected: Mapping[str, RemoteHost]
    unreachable: Mapping[str, BackstayError]
    statefulset: Command | None = None
    """The command-line options that identify the StatefulSet, if the hosts are its pods."""

    def __getitem__(self, name: str) -> RemoteHost:
        return self.connected[name]

    @property
    def option(self) -> Command:
        """The command-line option that selects these hosts, for use in suggested commands."""
        return self.statefulset or fragment("--hosts {}", ",".join(self.names))

    def attempt[Result](
        self, work: Callable[[RemoteHost], Result], names: Iterable[str] | None = None
    ) -> Mapping[str, Result | BackstayError]:
        """Run `work` concurrently on the hosts in `names`, or on all connected hosts by default. Returns each host's
        result or error.
        """
        jobs = {name: partial(work, self[name]) for name in (self.connected if names is None else names)}
        return ThreadedWorkers().work(jobs, _UNLIMITED.total_seconds())

    def run[Result](
        self, work: Callable[[RemoteHost], Result], names: Iterable[str] | None = None
    ) -> dict[str, Result]:
        """Run `work` concurrently on the hosts and return each host's result. Unlike `attempt`, raise the first error
        instead of returning it, but only after all hosts have responded.
        """
        results = {}
        for name, result in self.attempt(work, names).items():
            if isinstance(result, BackstayError):
                raise result
            results[name] = result
        return results

    def clock_problem(self) -> BackstayError | None:
        """Return an error if the clocks of any two hosts differ too much, otherwise None. The local machine's clock is
        not considered.
        """
        ordered = sorted(self.connected.values(), key=lambda host: host.clock_offset)
        skew = timedelta(seconds=round(ordered[-1].clock_offset - ordered[0].clock_offset) if ordered else 0)
        if skew <= MAX_CLOCK_SKEW:
            return None
        return errors.HostsDiffer(
            f"the clock on {ordered[-1].name} is {span_text(skew)} ahead of the clock on {ordered[0].name}",
            next_step="synchronise the clocks, then rerun the command",
        )


def parse_names(text: str) -> tuple[str, ...]:
    """Split the value of --hosts into host names. Raises `Usage` if a name is empty or repeated."""
    names = tuple(name.strip() for name in text.split(","))
    if not all(names) or len(set(names)) < len(names):
        raise errors.Usage(
            "--hosts contains an empty host name" if not all(names) else "--hosts lists the same host twice",
            next_step="list each host once, in the form that ssh accepts: --hosts cp1,cp2,admin@cp3",
        )
    return names


@contextmanager
def connect(names: Sequence[str], caller: Caller) -> Iterator[Hosts]:
    """Open a session on each host. Hosts are contacted sequentially because ssh and sudo may prompt for input.

    Raises `HostUnreachable` if no host responds, and may also raise `HostsDiffer` or `HostRefused`.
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
    return RemoteHost(name, LOCAL_COMMAND, caller)  # Run locally, because many hosts cannot SSH to themselves.
