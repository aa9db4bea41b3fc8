"""`backstay demo`: back up a sample cluster, delete a namespace, bring it back, and open the console."""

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
    f"A sample cluster with {NAMESPACES} namespaces runs in a temporary directory. "
    "The commands are real; kubectl and the API server are stand-ins."
)
_WITHOUT_ETCD = "No etcd was found on the PATH. With one, the drill uses real etcd instead."
_ENDING = """
The sample cluster and its backups are removed. Next:
  backstay lab    ten broken clusters to repair yourself
  backstay        the steps for a cluster of your own"""


@own_command(examples="backstay demo\nbackstay demo --no-console")
@click.option("--no-console", is_flag=True, help="End after the story, also in a terminal.")
def command(call: Call, *, no_console: bool) -> int:
    """Back up a sample cluster, delete a namespace, and bring it back. It needs no root, no network and no etcd.

    The restore test uses the etcd on the PATH, or else the embedded server. In a terminal, the console then shows the deleted
    namespace in your browser, until you press Ctrl-C. Everything is in a temporary directory, which the command removes. It
    touches none of your clusters.
    """
    is_text = call.output is Format.TABLE
    status: int = ExitStatus.OK
    with ExitStack() as stack:
        with call.reporting.waiting("starting a sample cluster"):
            cluster = stack.enter_context(sample_cluster(_etcd_program(call)))
        if is_text:
            _tell(cluster)
            if sys.stdin.isatty() and sys.stdout.isatty() and not no_console:
                status = _open_console(call, cluster)
        else:
            call.show(
                [{"command": line, "output": cluster.run(line)} for chapter in STORY for line in cluster.play(chapter)],
                str,
            )
    if is_text:
        _say(_ENDING)
    return status


def _etcd_program(call: Call) -> str | None:
    found = shutil.which("etcd", path=call.environment.get("PATH", ""))
    return found and os.path.abspath(found)


def _tell(cluster: SampleCluster) -> None:
    _say(_OPENING)
    for number, chapter in enumerate(STORY, start=1):
        click.echo(painted(f"\n=== {number}. {chapter.title}", "yellow", wants_colours()))
        for line in cluster.play(chapter):
            click.echo(painted(f"\n$ {line}", "cyan", wants_colours()))
            _say(_essence(line, cluster.run(line)))
            if line == DRILL and cluster.etcd is None:
                _say(_WITHOUT_ETCD)


def _essence(line: str, output: str) -> str:
    """A pipe gets details that a terminal would not show."""
    if line == BACK_UP:
        return output.splitlines()[0]
    paragraphs = output.split("\n\n")
    return paragraphs[-1] if line == DRILL else paragraphs[0]


def _open_console(call: Call, cluster: SampleCluster) -> int:
    """Run the console until the user ends it, and return its exit status."""
    _say("\n  ".join([f"\nIn another terminal, go to {cluster.directory} and try:", *TO_TRY]))
    _say("\nSee what was deleted, in your browser:")
    # The browser needs the user's display and home directory.
    desktop = {name: value for name, value in call.environment.items() if not name.startswith(FOREIGN)}
    words = [*command_of("backstay console"), "--page", cluster.page_of_deletion()]
    with subprocess.Popen(words, cwd=cluster.directory, env=desktop | cluster.environment) as console:
        try:
            return console.wait()
        except KeyboardInterrupt:
            console.terminate()
            console.wait()
            return ExitStatus.OK


def _say(text: str) -> None:
    show_text(lambda: wrapped_lines(text))
