"""`backstay completion`: print the completion script for a shell."""

import re

import click
from click.shell_completion import ShellComplete, get_completion_class

from backstay.cli.app import COMPLETION_VARIABLE, NAME
from backstay.cli.context import Call, own_command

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
    """Print a shell completion script for backstay's commands and options.

    See the examples for how to load the script.
    """
    completion_class = get_completion_class(shell)
    assert completion_class is not None  # click supports every shell in SHELLS
    # Bypass the subclass's `source` method, which for bash starts a shell just to check the bash version.
    root = click.Command(NAME)
    script = ShellComplete.source(completion_class(root, {}, NAME, COMPLETION_VARIABLE))
    # Discard stderr, because Ctrl-C during Python's startup would print a traceback in the middle of the user's command
    # line.
    click.echo(re.sub(rf"({COMPLETION_VARIABLE}=.* (?:\$1|{NAME}))\)", r"\1 2>/dev/null)", script))
