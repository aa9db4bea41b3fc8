"""The `backstay kube shell` command, which lets kubectl, helm and other Kubernetes clients read from any source."""

import shutil
from pathlib import Path
lazy import asyncio

import click

from backstay import errors
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.cli.options.shared import Format
from backstay.durable.atomic_write import write_durable
from backstay.durable.disk import LocalDisk
from backstay.durable.scratch import scratch_place
from backstay.durable.temporary import scratch_directory
from backstay.resolve.kube_settings import KubeSettings
lazy from backstay.cli.commands.kube import user_program
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.read_only_api.api import Api
lazy from backstay.kube.read_only_api.server import serving
lazy from backstay.resolve.point_in_time import label_of_opened


@own_command(
    examples="""
    backstay kube shell backup.db
    backstay kube shell near --at yesterday -- kubectl describe deploy web -n shop
    backstay kube shell backup.db --show-secrets -- helm get values web -n shop
    backstay kube shell backup.db -- k9s
    backstay kube shell backup.db --write-kubeconfig backup.kubeconfig
    """
)
@click.option("--show-secrets", is_flag=True, help="Allow clients to read Secrets, which helm requires.")
@click.option(
    "--write-kubeconfig",
    "file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Instead of running a command, write the kubeconfig to this new file and serve requests until you press Ctrl-C.",
)
@kube_options
@source_argument(before_command=True)
@click.argument("words", nargs=-1, metavar="[-- COMMAND...]")
def command(
    call: Call, *, source: str, words: tuple[str, ...], kube: KubeSettings, show_secrets: bool, file: Path | None
) -> int:
    """Serve SOURCE as a read-only Kubernetes API for kubectl, helm or k9s.

    The command runs your shell, or COMMAND, with KUBECONFIG pointing to that API, and returns its exit status. Your existing
    kubeconfig is not modified. Without --show-secrets, Secrets can be listed as a table but cannot be read.
    """
    _check(call, words, file)
    with (
        kube.open(source, call.reporting) as objects,
        scratch_directory(scratch_place(call.environment), in_clear=True) as private,
    ):
        return asyncio.run(_serve(call, objects, private, words, file, show_secrets))


def _check(call: Call, words: tuple[str, ...], file: Path | None) -> None:
    if file is not None and words:
        raise errors.Usage(
            "--write-kubeconfig cannot be combined with a command",
            next_step="specify either --write-kubeconfig or a command",
        )
    if file is None and call.output is not Format.TABLE:
        raise errors.Usage(
            "--output can only be used with --write-kubeconfig, because backstay does not control the output of the "
            "command that you run",
            next_step="to pass options to the command, put `--` before it",
        )
    if words and shutil.which(words[0], path=call.environment.get("PATH")) is None:
        raise errors.Usage(
            f"the command `{words[0]}` was not found",
            next_step="install it or specify its path",
        )


async def _serve(
    call: Call,
    objects: Objects,
    private: Path,
    words: tuple[str, ...],
    file: Path | None,
    show_secrets: bool,
) -> int:
    context, state = label_of_opened(objects), objects.source.describe()
    async with serving(Api(objects, call.clock, show_secrets=show_secrets), private, call.now()) as endpoint:
        kubeconfig = (file or private / "kubeconfig").absolute()
        with user_program.stop_signals() as stopped:
            write_durable(LocalDisk(), kubeconfig, endpoint.kubeconfig(context))
            if file is not None:
                try:
                    found = {"kubeconfig": str(kubeconfig), "context": context, "server": endpoint.url}
                    call.show(
                        found,
                        lambda: (
                            f"{file} provides read-only access to {state}.\nPress Ctrl-C to stop serving and remove the file."
                        ),
                    )
                    await stopped.get()
                finally:
                    kubeconfig.unlink(missing_ok=True)
                return 0
            variables = {"KUBECONFIG": str(kubeconfig), "KUBECACHEDIR": str(private / "cache")}
            if not user_program.is_shell(words):
                return await user_program.run(user_program.with_variables(words, call.environment, variables), stopped)
            call.reporting.note(f"This shell is connected to a read-only cluster: {state}. Press Ctrl-D to exit.")
            return await user_program.run(
                user_program.shell(words, call.environment, variables, context, private), stopped
            )
