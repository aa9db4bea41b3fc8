"""The --hosts option and the SSH connections to those hosts."""

import sys
import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager
lazy import getpass
lazy import socket

import click
from click.core import ParameterSource

from backstay import errors
from backstay.cli.context import Call
from backstay.telemetry import Progress
lazy from backstay.remote.hosts import Hosts, connect, parse_names
lazy from backstay.remote.ssh import Caller

_ALWAYS = (
    "--output",
    "--quiet",
    "-v",
    "--log-format",
    "--progress",
    "--debug",
    "--dry-run",
    "--yes",
    "--write-out",
)

hosts_option = click.option(
    "--hosts",
    "host_names",
    metavar="LIST",
    help="Run on these hosts over SSH with sudo instead of locally, for example cp1,cp2,admin@cp3.",
)


def refuse_other_options(allowed: Collection[str], way: str = "--hosts") -> None:
    """Raise `Usage` if the user specified an option that cannot be combined with the option named in `way`, such as `--hosts`."""
    context = click.get_current_context()
    for parameter in context.command.params:
        is_typed = context.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE
        if is_typed and isinstance(parameter, click.Option) and {way, *allowed, *_ALWAYS}.isdisjoint(parameter.opts):
            raise errors.Usage(
                f"{parameter.opts[-1]} cannot be used with {way}",
                next_step=f"omit that option, or run the command on a single host without {way}",
            )


@contextmanager
def connected_hosts(call: Call, host_names: str, progress: Progress) -> Iterator[Hosts]:
    """Connect to the hosts listed in --hosts for the duration of the `with` block."""
    with connect(parse_names(host_names), caller_of(call, progress)) as hosts:
        yield hosts


def administrator_of(call: Call) -> str:
    """Return a description of who started this command and when. Other administrators see it while the hosts are locked."""
    return f"{getpass.getuser()}@{socket.gethostname()} started it at {call.now():%H:%M:%S} UTC"


def caller_of(call: Call, progress: Progress) -> Caller:
    """Return the callbacks through which remote sessions interact with the local user. The user is prompted for the
    sudo password once, and is prompted again only if a host rejects it.
    """
    passwords: list[str] = []
    showing = threading.Lock()

    def password(host: str, failures: int) -> str | None:
        if not sys.stdin.isatty():
            return None
        if failures or not passwords:
            passwords.append(click.prompt(f"{host}: sudo password", hide_input=True, err=True))
        return passwords[-1]

    def show_phase(phase: str) -> None:
        with showing:
            progress.begin(phase, None)

    return Caller(
        environment=call.environment,
        clock=call.clock,
        password=password,
        show_phase=show_phase,
        warn=call.reporting.warn,
    )
