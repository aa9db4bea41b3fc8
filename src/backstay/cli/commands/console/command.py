"""`backstay console`: browse a cluster's backups and history in a web browser."""

import asyncio
import gc
import os
import signal
from collections.abc import Mapping
from dataclasses import replace
from urllib.parse import quote
lazy import getpass
lazy import socket
lazy import webbrowser

import click

from backstay import errors
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.output.line_wrap import is_screen
from backstay.errors.suggest import READ_ONLY, Command, fragment, suggest
from backstay.lab.isolation.console_socket import claim_socket
from backstay.resolve.identities import held_identities
from backstay.resolve.kube_settings import KubeSettings
from backstay.text.values import Revision
lazy from backstay.cli.commands.console.options import given_options, secret_variables
lazy from backstay.cli.commands.console.site import made_site
lazy from backstay.console.server import Console
lazy from backstay.console.site import Site
lazy from backstay.console.templates import compile_templates
lazy from backstay.kube.objects import Settings
lazy from backstay.kube.release import Release
lazy from backstay.resolve.folders import chosen_snapshot, needs_choice

_PORT = 23790


@own_command(
    examples="""
    backstay console /mnt/backups --identity operator.key
    backstay console backup.db
    backstay console live
    backstay console --config backstay.toml
    """
)
@kube_options
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help=f"The port to listen on at 127.0.0.1. Default: {_PORT}, or any free port if {_PORT} is in use.",
)
@click.option("--show-secrets", is_flag=True, help="Also show the values of Secrets.")
@click.option("--no-browser", is_flag=True, help="Print the link without opening a browser.")
@click.option(
    "--page",
    default="",
    hidden=True,
    help="The console page to open when you follow the printed link. Used internally by `backstay demo`.",
)
@click.argument("source", required=False, default="")
def command(
    call: Call, *, source: str, port: int | None, show_secrets: bool, no_browser: bool, page: str, kube: KubeSettings
) -> None:
    """Open a web console for browsing a cluster's backups and the objects and changes stored in them.

    SOURCE can be a repository, a snapshot file, a directory of snapshots, a data directory or `live`. If it is omitted,
    the console shows all clusters in backstay.toml. --config also accepts a directory of configuration files. The
    console is read-only and accessible only from this host. For remote access, run the printed ssh command on your
    workstation. Press Ctrl-C to stop the console.
    """
    release = Release.parse(kube.kubernetes_version) if kube.kubernetes_version else None
    settings = Settings(Revision(0), kube.decryption(), release, kube.prefixes)
    access = kube.sources.access
    access = replace(access, identity_files=held_identities(access.identity_files, access.environment))
    sources = replace(kube.sources, access=access)
    if needs_choice(source):  # Choose the snapshot once here, because each page reopens the source.
        source = chosen_snapshot(
            source, sources.access.unpacking(), call.reporting, at=sources.at, cluster=sources.cluster
        )
        sources = replace(sources, at="", cluster="")
    site = made_site(
        source,
        sources,
        settings,
        call.reporting,
        options=given_options(),
        keys=kube.store_keys,
        show_secrets=show_secrets,
    )
    first = next(iter(site.datasets.values()))
    if not first.is_repository:
        with site.objects(first, "", 0):
            pass  # Open the source now so that an unreadable file is reported here instead of in the browser.
    environment = {**call.environment, **secret_variables(access)}
    if len(site.datasets) == 1:  # Skip precompiling for several clusters, whose start page uses few templates.
        compile_templates()
    # Stop the garbage collector from repeatedly scanning all modules and templates while an index is built.
    gc.freeze()
    asyncio.run(_serve(site, call, environment, port, page=page, opens=not no_browser))


async def _serve(
    site: Site, call: Call, environment: Mapping[str, str], port: int | None, *, page: str, opens: bool
) -> None:
    found = 0

    def address(token: str) -> str:
        return f"http://{console.guard.host_name}:{found}/{page}{'&' if '?' in page else '?'}token={quote(token)}"

    def renewed(token: str) -> None:
        call.reporting.note(
            f"Each link can be used only once. To open the console in another browser, use: {address(token)}",
            url=address(token),
        )

    console = Console(site, renewed, environment)
    try:
        found = await _listen(console, call, port)
        url = address(console.guard.token)
        is_remote = bool(call.environment.get("SSH_CONNECTION"))
        tunnel = _tunnel(call, found)
        ways = [("Open:", url), ("From your workstation:", str(tunnel))]
        call.show(
            {"url": url, "port": found, "tunnel": str(tunnel)},
            lambda: _instructions_text(ways[::-1] if is_remote else ways),
        )
        has_display = bool(call.environment.get("DISPLAY") or call.environment.get("WAYLAND_DISPLAY"))
        if opens and has_display and not is_remote:
            console.browser_users = {os.geteuid(), int(call.environment.get("SUDO_UID") or os.geteuid())}
            await asyncio.to_thread(webbrowser.open, f"http://127.0.0.1:{found}/{page}")
        console.prepare()
        await _until_interrupted()
    finally:
        await console.close()


async def _listen(console: Console, call: Call, port: int | None) -> int:
    if (of_lab := claim_socket(call.environment)) is not None:
        if port:
            call.reporting.note("--port is ignored inside a lab, because only one port is reachable from a browser")
        return await console.listen_on(of_lab)
    try:
        return await console.listen(_PORT if port is None else port)
    except errors.ListeningFailed:
        if port is not None:
            raise
        return await console.listen(0)


async def _until_interrupted() -> None:
    ended, loop = asyncio.Event(), asyncio.get_running_loop()
    for signum in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(signum, ended.set)
    await ended.wait()


def _instructions_text(ways: list[tuple[str, str]]) -> str:
    """Format the instructions for opening the console. In a terminal, the link and the command each get their own line
    so that they are not wrapped.
    """
    lines = [f"{label}\n  {way}" if is_screen() else f"{label:<25}{way}" for label, way in ways]
    return "\n".join([*lines, "The console is read-only. Press Ctrl-C to stop it."])


def _tunnel(call: Call, port: int) -> Command:
    """Return the command that forwards the console's port to the user's workstation. Inside a pod, it uses
    `kubectl port-forward` instead of ssh.
    """
    if call.environment.get("KUBERNETES_SERVICE_HOST"):
        return suggest(READ_ONLY, "kubectl port-forward -n NAMESPACE {} {}", socket.gethostname(), port)
    connection = call.environment.get("SSH_CONNECTION", "").split()  # The last field is the port of this host's sshd.
    option = fragment("-p {} ", connection[-1]) if connection and connection[-1] != "22" else Command("")
    user = call.environment.get("SUDO_USER") or call.environment.get("USER") or getpass.getuser()
    return suggest(READ_ONLY, "ssh -N -L {} {}{}", f"{port}:127.0.0.1:{port}", option, f"{user}@{socket.gethostname()}")
