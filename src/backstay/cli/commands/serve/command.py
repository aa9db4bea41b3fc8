"""The `backstay serve` command, which reads settings from flags, environment variables or a file and runs the embedded
server until it receives a signal.

The settings are validated before anything is opened. If a port is in use, a certificate is invalid or the data
directory is locked, the command exits without changing the data. By default, the server logs to stderr in etcd's
format.
"""

import gc
import logging
import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

import click

import backstay
from backstay import errors
from backstay.cli import invocation
from backstay.cli.command_groups import command_of
from backstay.cli.commands.serve.encryption import StoreEncryption
from backstay.cli.commands.serve.flags import ServeCommand, given_flags
from backstay.cli.commands.serve.from_backup import ServedBackup
from backstay.cli.options.packed_snapshots import adopt_log_option
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import Format, dry_run_option, output_options
from backstay.durable.shared_memory import private_directory
from backstay.errors.suggest import OWN, READ_ONLY, advice, suggest
from backstay.resolve.repositories import Access
from backstay.runtime import machine, native
from backstay.runtime.eager_imports import resolve_lazy_imports
from backstay.server.settings import Notice, Resolved, ServerSettings, gather, resolve
from backstay.server.settings.flag_types import Given
from backstay.telemetry.log import FIELDS, fields
lazy from backstay.cli.commands.serve.dry_run import show_plan, systemd_unit
lazy from backstay.cli.commands.serve.log import http2_debugging, logging_to, still
lazy from backstay.cli.commands.serve.process import prepare_process, serve
lazy from backstay.resolve.servers import open_server
lazy from backstay.runtime.child_processes import program_of
lazy from backstay.server import event_loop
lazy from backstay.server.etcd_version import VERSION
lazy from backstay.store.durable import check_store

LARGEST_FILE = 4 << 20
_LISTEN = "listen-client-urls"
_DAMAGE = (errors.FormatInvalid, errors.LogInvalid, errors.DirectoryInconsistent)

_log = logging.getLogger(__name__)


def private_url() -> str:
    """Return the URL of a Unix socket in this user's private directory. Raise `ListeningFailed` if the directory cannot
    be created.

    `serve --from` listens on this socket by default, because a backup contains all of the cluster's Secrets.
    """
    directory = private_directory(creates=True)
    if directory is None:
        raise errors.ListeningFailed(
            "cannot create a private directory for the server's socket",
            where=str(machine.shared_memory()),
            next_step="specify a socket with --listen-client-urls unix:///PATH",
        )
    return f"unix://{directory}/serve-{os.getpid()}.sock"


def connection_help(url: str) -> str:
    """Return the text that explains how to connect to the private socket."""
    return (
        "Serving the backup on a socket that other users cannot access. To connect:\n  "
        f"{suggest(OWN, 'backstay keys live --endpoints {}', url)}\n  "
        f"{suggest(READ_ONLY, 'etcdctl get / --prefix --keys-only --endpoints {}', url)}\nTo use a TCP port instead, "
        "add --listen-client-urls."
    )


@command_of(
    ServeCommand,
    examples="""
    backstay serve --data-dir /var/lib/backstay
    # TLS with a new self-signed certificate; `backstay pki init` creates trusted ones
    backstay serve --data-dir data --listen-client-urls https://0.0.0.0:2379 --auto-tls
    # serve a backup directly as a read-only etcd
    backstay serve --from backup.db --at-revision 4711
    backstay serve --from s3://bucket/etcd --at 2026-11-25T00:10 --identity operator.key
    backstay serve --config-file /etc/etcd/etcd.yaml
    """,
)
@click.option(
    "--from",
    "source",
    metavar="FILE|DIRECTORY|REPO",
    help="Serve the data from a snapshot, a data directory or a backup in a repository, in read-only mode.",
)
@click.option("--at-revision", type=click.IntRange(min=1), metavar="N", help="With --from, the revision to serve.")
@click.option(
    "--at",
    default="",
    metavar="BACKUP",
    help="The restore point to serve with --from REPO: `latest`, a tag, a backup ID, a revision, a time, or "
    "before-delete:KEY. Default: the most recent data, including archived changes.",
)
@click.option("--cluster", default="", metavar="NAME", help="With --from REPO, serve a backup of this cluster.")
@click.option(
    "--scratch",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="With --from REPO, restore the backup to a temporary file in this directory.",
)
@adopt_log_option
@click.option(
    "--encryption-config",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Encrypt values with the keys in FILE; `backstay encryption new-key FILE` creates this file.",
)
@click.option(
    "--without-key",
    multiple=True,
    metavar="KEY",
    help="The name of a lost encryption key, so that the server can start without it. Values encrypted with that key "
    "can no longer be read.",
)
@repository_options
@click.option("--print-systemd-unit", is_flag=True, help="Print a systemd unit for these flags and exit.")
@click.option("--version", is_flag=True, help="Print the etcd version reported to clients and exit.")
@output_options
@dry_run_option
def command(
    *,
    source: str | None,
    at_revision: int | None,
    at: str,
    cluster: str,
    scratch: Path | None,
    adopt_log: bool,
    encryption_config: Path | None,
    without_key: tuple[str, ...],
    access: Access,
    print_systemd_unit: bool,
    version: bool,
    dry_run: bool,
    output: Format,
    **etcd_flags: Any,
) -> None:
    """Run an etcd v3-compatible server in a single process.

    The server accepts most of etcd's flags and ETCD_* environment variables, as well as an etcd --config-file. The data directory
    uses etcd's on-disk format, so etcd 3.4 to 3.7 can open a directory that this command created. The server can also open the
    data directory of an existing single-member etcd cluster. The server reports its version to clients as etcd 3.7.3.

    With --from, the server is read-only. A backup in a repository is first restored to a temporary file and verified; the file is
    removed when the server exits. Unless you specify --listen-client-urls, the server listens on a Unix socket that only you can
    access and prints connection instructions.

    With --encryption-config, values are encrypted on disk, in backups and in snapshots. Encryption is transparent to clients.

    SIGTERM and SIGINT stop the server, giving in-flight requests 5 seconds to finish. SIGHUP reloads certificates and keys.

    The -o option applies only to --dry-run.

    To run a real etcd with one or more members, use `backstay cluster up`.
    """
    flags = given_flags(etcd_flags)
    if version:
        click.echo(f"etcd Version: {VERSION}\nbackstay Version: {backstay.__version__}")
        return
    for flag, given_too in (
        ("--at-revision", at_revision is not None),
        ("--at", bool(at)),
        ("--cluster", bool(cluster)),
        ("--adopt-log", adopt_log),
    ):
        if given_too and source is None:
            raise errors.Usage(
                f"{flag} can only be used with --from",
                where=flag,
                next_step=f"add --from with a backup, or remove {flag}",
            )
    encryption = StoreEncryption.given(encryption_config, without_key)
    backup = None if source is None else ServedBackup(source, at, at_revision, access, scratch, cluster, adopt_log)
    environment = invocation.current().environment
    given, notices = gather(flags, environment, _read_file)
    greeting = ""
    if backup is not None and _LISTEN not in given and not print_systemd_unit:
        url = private_url()
        given[_LISTEN] = Given(url, "--from")
        greeting = connection_help(url)
    resolved = resolve(given)
    resolved = Resolved(resolved.settings, (*notices, *resolved.notices))
    if print_systemd_unit:
        options = [f"--{name}={text}" for name, text in flags.items()]
        program = program_of(sys.argv, sys.executable)
        options = [*(backup.arguments if backup else ()), *(encryption.arguments if encryption else ()), *options]
        click.echo(systemd_unit(program, ["serve", *options], Path.cwd(), has_keys=encryption is not None), nl=False)
    elif dry_run:
        if backup is None:
            check_store(resolved.settings.data_directory, encryption.checked() if encryption else None)
        else:
            backup.check()
        show_plan(resolved, source, output)
    else:
        try:
            _serve(resolved, backup, encryption, greeting)
        except errors.BackstayError as problem:
            if backup is None and isinstance(problem, _DAMAGE):
                problem.next_step = advice(
                    "if you have backups of this server, run `backstay recover`. Otherwise, {}", problem.next_step
                )
            raise


def _serve(resolved: Resolved, backup: ServedBackup | None, encryption: StoreEncryption | None, greeting: str) -> None:
    # Disable garbage collection during startup, because the imported modules and loaded data live for the rest of the
    # process.
    gc.disable()
    try:
        prepare_process()
        resolve_lazy_imports("backstay.formats")
        settings = resolved.settings
        environment = invocation.current().environment
        with logging_to(settings.log), http2_debugging(environment):
            for notice in resolved.notices:
                _print_message(notice)
            _log.info("starting an etcd server", extra=_described(settings, backup.source if backup else None))
            if note := native.slowness_note():
                _log.warning(note)
            keys = encryption.read() if encryption else None
            with still("opening"):
                opened = backup.open(settings, keys) if backup else open_server(settings, keys=keys)
            try:
                for finding in opened.findings:
                    _log.warning(finding.evidence, extra=fields(code=finding.code, subject=finding.subject))
                gc.freeze()
                gc.enable()
                reload_keys = partial(encryption.change_keys, opened) if encryption else None
                event_loop.run(serve(opened, environment, reload_keys, greeting))
            finally:
                opened.close()
    finally:
        gc.enable()


def _print_message(notice: Notice) -> None:
    _log.log(logging.WARNING if notice.warns else logging.INFO, notice.message, extra={FIELDS: dict(notice.fields)})


def _described(settings: ServerSettings, source: str | None) -> Any:
    return fields(
        backstay_version=backstay.__version__,
        implementation=native.IMPLEMENTATION,
        **({"implementation_reason": native.absent} if native.absent else {}),
        name=settings.name,
        **({"backup": source} if source else {"data_dir": str(settings.data_directory)}),
        listen_client_urls=[url.text for url in settings.listen_client_urls],
        advertise_client_urls=list(settings.advertise_client_urls),
        snapshot_count=settings.snapshot_count,
        quota_backend_bytes=settings.quota_bytes,
        v2_deprecation="write-only",  # etcd logs this value when it does not serve the v2 API.
    )


def _read_file(path: str) -> bytes:
    try:
        with Path(path).open("rb") as file:
            content = file.read(LARGEST_FILE + 1)
    except OSError as problem:
        kind = errors.SourceNotFound if isinstance(problem, FileNotFoundError) else errors.SourceUnreadable
        why = problem.strerror or str(problem)
        step = "specify a readable YAML file containing etcd settings, or omit --config-file"
        raise kind(f"the --config-file `{path}` cannot be read", where=path, why=why, next_step=step) from problem
    if len(content) > LARGEST_FILE:
        raise errors.SettingInvalid(f"the --config-file `{path}` is larger than {LARGEST_FILE >> 20} MiB", where=path)
    return content
