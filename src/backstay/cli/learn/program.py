"""About the program itself: `backstay version`, and `backstay completion` for shells.

The completion script calls backstay with `_BACKSTAY_COMPLETE` set; `main.run` answers from the table of commands.
"""

from __future__ import annotations

import platform
import re

import click
from click.shell_completion import ShellComplete, get_completion_class

import backstay
from backstay import native
from backstay.cli.call import Call, own_command
from backstay.cli.main import COMPLETION_VARIABLE, NAME
from backstay.cli.render.plain import Plain
from backstay.server.release import VERSION


@own_command(
    examples="""
    backstay version
    backstay version -o json | jq -r .implementation
    # the same work by Python alone
    BACKSTAY_NATIVE=0 backstay version
    """
)
def version(call: Call) -> None:
    """Print the versions of backstay, of the etcd that clients of `backstay serve` see, and of Python.

    The implementation is `native` when the Rust extension runs. It is `python` when everything runs in Python, which is
    slower and gives the same results; the reason is printed too.
    """
    facts: dict[str, Plain] = {
        "version": backstay.__version__,
        "etcd": VERSION,
        "python": platform.python_version(),
        "implementation": native.IMPLEMENTATION,
        "reason": native.absent or "",
    }
    call.show(facts, lambda: _as_text(facts))


def _as_text(facts: dict[str, Plain]) -> str:
    why = f" ({facts['reason']})" if facts["reason"] else ""
    return "\n".join(
        (
            f"backstay:       {facts['version']}",
            f"serves etcd:    {facts['etcd']}",
            f"Python:         {facts['python']}",
            f"implementation: {facts['implementation']}{why}",
        )
    )


SHELLS = ("bash", "zsh", "fish")


@own_command(
    examples="""
    # for this session
    source <(backstay completion bash)
    # for all sessions
    backstay completion bash > /etc/bash_completion.d/backstay
    backstay completion zsh > "${fpath[1]}/_backstay"
    backstay completion fish > ~/.config/fish/completions/backstay.fish
    """,
    prints=False,
)
@click.argument("shell", type=click.Choice(SHELLS), metavar="bash|zsh|fish")
def completion(call: Call, *, shell: str) -> None:
    """Print the script that adds completion of backstay's commands and options to a shell.

    The examples show how to load it.
    """
    completion_class = get_completion_class(shell)
    assert completion_class is not None  # click supports every shell in SHELLS
    # Do not use the `source` method of `completion_class`: for bash, the method starts a shell only to check the version of bash.
    root = click.Command(NAME)
    script = ShellComplete.source(completion_class(root, {}, NAME, COMPLETION_VARIABLE))
    # Python prints a traceback for a Ctrl-C during its own start, which would land in the middle of the typed line.
    click.echo(re.sub(rf"({COMPLETION_VARIABLE}=.* (?:\$1|{NAME}))\)", r"\1 2>/dev/null)", script))
