"""`backstay demo`: back up a sample cluster, delete a namespace, bring it back, and open the console."""

from __future__ import annotations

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
from backstay.errors.suggest import OWN, suggest
from backstay.lab.demo import BACK_UP, NAMESPACES, STORY, TO_TRY, SampleCluster, command_of, sample_cluster
from backstay.lab.shell import FOREIGN

_OPENING = (
    f"A sample cluster with {NAMESPACES} namespaces runs in a temporary directory. "
    "The commands are real; kubectl and the API server are stand-ins."
)
_WITHOUT_ETCD = (
    "A drill also starts a real etcd on the backup. It would be incomplete here, because the PATH has no etcd."
)
_ENDING = """
The sample cluster and its backups are removed. Next:
  backstay lab    ten broken clusters to repair yourself
  backstay        the steps for a cluster of your own"""


@own_command(examples="backstay demo\nbackstay demo --no-console")
@click.option("--no-console", is_flag=True, help="End after the story, also in a terminal.")
def command(call: Call, *, no_console: bool) -> int:
    """Back up a sample cluster, delete a namespace, and bring it back. It needs no root, no network and no etcd.

    In a terminal, the console then shows the deleted namespace in your browser, until you press Ctrl-C. Everything is in a
    temporary directory, which the command removes. It touches none of your clusters.
    """
    is_text = call.output is Format.TABLE
    status: int = ExitStatus.OK
    with ExitStack() as stack:
        with call.reporting.waiting("starting a sample cluster"):
            cluster = stack.enter_context(sample_cluster())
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


def _tell(cluster: SampleCluster) -> None:
    _say(_OPENING)
    for number, chapter in enumerate(STORY, start=1):
        click.echo(painted(f"\n=== {number}. {chapter.title}", "yellow", wants_colours()))
        for line in cluster.play(chapter):
            click.echo(painted(f"\n$ {line}", "cyan", wants_colours()))
            first_paragraph, _, _ = cluster.run(line).partition("\n\n")
            # A pipe gets the details of a run, which a terminal would not show.
            _say(first_paragraph.splitlines()[0] if line == BACK_UP else first_paragraph)


def _open_console(call: Call, cluster: SampleCluster) -> int:
    """Run the console until the user ends it, and return its exit status."""
    _say("\n  ".join([f"\nIn another terminal, go to {cluster.directory} and try:", *TO_TRY]))
    has_etcd = shutil.which("etcd", path=call.environment.get("PATH", "")) is not None
    _say(f"  {suggest(OWN, 'backstay drill')}" if has_etcd else _WITHOUT_ETCD)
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
