"""Connects `kube lost` and `kube restore` to the `undelete` package. That package does not access the terminal, so this
module supplies it with the command's options, message output and prompts.
"""

import sys
from collections.abc import Sequence

import click
from click.core import ParameterSource

from backstay.cli.context import Call
from backstay.cli.options.option_groups import TYPED, given_flags
from backstay.errors.suggest import NO_COMMAND, Command, fragment, options
from backstay.jobs.undelete.caller import Caller

_READING = ("identity", "cluster", "encryption_config", "kms_keys", "kms_socket", "prefix")
_CONNECTING = ("endpoints", "cacert", "cert", "key")


def caller_of(call: Call) -> Caller:
    """Return a `Caller` for the current invocation. Prompts are enabled only if stdin is a terminal and --yes was not
    specified.
    """
    context = click.get_current_context()
    return Caller(
        reporter=call.reporting,
        clock=call.clock,
        dry_run=call.dry_run,
        choose=None if call.yes or not sys.stdin.isatty() else _choose,
        reading_options=_reading_options(context),
        connection_options=_connection_options(context),
    )


def _choose(question: str, answers: Sequence[str]) -> int:
    numbered = [f"  {number}. {answer}" for number, answer in enumerate(answers, 1)]
    click.echo("\n".join([f"{question[0].upper()}{question[1:]}:", *numbered]), err=True)
    number: int = click.prompt("Select one", type=click.IntRange(1, len(answers)), err=True)
    return number - 1


def _reading_options(context: click.Context) -> Command:
    typed = NO_COMMAND
    for name in _READING:
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            value = context.meta[TYPED][name]
            values = value if isinstance(value, tuple) else [value]
            typed = fragment("{}{}", typed, options(f"--{name.replace('_', '-')}", values))
    return typed


def _connection_options(context: click.Context) -> Command:
    given = given_flags(context)
    typed = NO_COMMAND
    for name in _CONNECTING:
        typed = fragment("{}{}", typed, options(f"--{name}", given.get(name, ())))
    return typed
