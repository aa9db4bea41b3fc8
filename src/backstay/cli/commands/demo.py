"""`backstay demo`: back up a sample cluster, delete and restore a namespace, and open the console."""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack

import click

from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format
from backstay.cli.output.line_wrap import wrapped_lines
from backstay.cli.output.result import show_text
from backstay.cli.output.terminal import painted, wants_colours
from backstay.errors import ExitStatus
from backstay.lab.demo import BACK_UP, DRILL, NAMESPACES, STORY, TO_TRY, SampleCluster, command_of, sample_cluster
from backstay.lab.shell import FOREIGN

_OPENING = (
    f"A sample cluster with {NAMESPACES} namespaces is running in a temporary directory. The commands are real; "
    "kubectl and the API server are simulated."
)
_WITHOUT_ETCD = "The embedded server was used because etcd is not on your PATH."
_ENDING = """
The sample cluster and its backups have been removed. Next steps:
  backstay lab    practise repairing ten broken clusters
  backstay        see how to set up your own cluster"""


@own_command(examples="backstay demo\nbackstay demo --no-console")
@click.option("--no-console", is_flag=True, help="Exit after the walkthrough instead of opening the console.")
def command(call: Call, *, no_console: bool) -> int:
    """Back up a sample cluster, delete a namespace and restore it. The demo does not require root, network access or etcd.

    The drill (test restore) uses the etcd binary on the PATH, or the embedded server if there is none. When run interactively, the
    demo then shows the deleted namespace in the web console until you press Ctrl-C. It runs entirely in a temporary directory,
    which is removed afterwards, and does not touch your clusters.
    """
    is_text = call.output is Format.TABLE
    status: int = ExitStatus.OK
    with ExitStack() as stack:
        with call.reporting.waiting("starting a sample cluster"):
            cluster = stack.enter_context(sample_cluster(_etcd_program(call)))
        if is_text:
            _notify(cluster)
            if sys.stdin.isatty() and sys.stdout.isatty() and not no_console:
                status = _open_console(call, cluster)
        else:
            call.show(
                [{"command": line, "output": cluster.run(line)} for chapter in STORY for line in cluster.play(chapter)],
                str,
            )
    if is_text:
        _print_message(_ENDING)
    return status


def _etcd_program(call: Call) -> str | None:
    found = shutil.which("etcd", path=call.environment.get("PATH", ""))
    return found and os.path.abspath(found)


def _notify(cluster: SampleCluster) -> None:
    _print_message(_OPENING)
    for number, chapter in enumerate(STORY, start=1):
        click.echo(painted(f"\n=== {number}. {chapter.title}", "yellow", wants_colours()))
        for line in cluster.play(chapter):
            click.echo(painted(f"\n$ {line}", "cyan", wants_colours()))
            _print_message(_essence(line, cluster.run(line)))
            if line == DRILL and cluster.etcd is None:
                _print_message(_WITHOUT_ETCD)


def _essence(line: str, output: str) -> str:
    """Return the essential part of a command's output. Captured output includes details that would not be shown in a terminal."""
    if line == BACK_UP:
        return output.splitlines()[0]
    paragraphs = output.split("\n\n")
    return paragraphs[-1] if line == DRILL else paragraphs[0]


def _open_console(call: Call, cluster: SampleCluster) -> int:
    """Run the console until the user stops it, and return its exit status."""
    _print_message("\n  ".join([f"\nIn another terminal, change to {cluster.directory} and try:", *TO_TRY]))
    _print_message("\nView the deleted objects in your browser:")
    # Pass on the user's environment, because the browser needs the display and home directory.
    desktop = {name: value for name, value in call.environment.items() if not name.startswith(FOREIGN)}
    words = [*command_of("backstay console"), "--page", cluster.page_of_deletion()]
    with subprocess.Popen(words, cwd=cluster.directory, env=desktop | cluster.environment) as console:
        try:
            return console.wait()
        except KeyboardInterrupt:
            console.terminate()
            console.wait()
            return ExitStatus.OK


def _print_message(text: str) -> None:
    show_text(lambda: wrapped_lines(text))
