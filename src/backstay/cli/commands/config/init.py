"""`backstay config init`: write an initial backstay.toml for the etcd on this host and create its repositories."""

import os
import sys
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import click

from backstay import errors
from backstay.backups.agent.alert_receivers import NO_ALERT, VARIABLE
from backstay.backups.agent.alert_references import resolve_receivers
from backstay.backups.companions.gaps import gaps, layout_for
from backstay.backups.companions.paths import KUBELET_INSTANCE
from backstay.backups.create.init import new_recipient
from backstay.blobs.location import parse_location
from backstay.cli.commands.init import labelled_recipients, recipient_option, single_writer_option
from backstay.cli.context import Call, own_command
from backstay.cli.grammar import Option
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.options.shared import connection_options
from backstay.cli.output.findings import findings_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.next_steps import keys_advice, next_commands
from backstay.cli.output.reporter import Reporting
from backstay.cli.output.tables import pairs
from backstay.config import values
from backstay.config.parser import read
from backstay.config.problems import Wrong
from backstay.config.search_path import NAME
from backstay.config.template import ClusterSettings, text_of
from backstay.config.tiers import COUNTS
from backstay.daemon.alerts import send_test
from backstay.durable import LocalDisk, translated, write_durable
from backstay.durable.git_trees import require_outside_git
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import Command, advice, fragment
from backstay.etcd.transport.diagnosis import unexpected_tls
from backstay.jobs.deploy.alert_files import AlertFiles, plan_alert_files, require_resolved
from backstay.jobs.deploy.timer_credentials import TimerCredentials
from backstay.jobs.setup.new_repository import Keys, has_repositories, make_repositories
from backstay.policy.effect import burst_warning, describe_changes, describe_kept, describe_schedule
from backstay.policy.tiers import BUILT_IN, Tier
from backstay.resolve.clusters import Reached, host_root, reach
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.kits import OPERATOR_FILE, kit_file_name
from backstay.resolve.manual_etcd import remember_start
from backstay.resolve.repositories import Access
from backstay.resolve.secret_directory import prepare_secret_directory, secret_directory
from backstay.runtime import file_status, machine, native
from backstay.text.plural import enumerated, plural
from backstay.text.time_zones import local_zone_name

PLACES = ("near", "far")
"""The default names of the first two repositories."""
_CLUSTER, _TIER = "etcd", "production"


def _count_options(function: CommandBody) -> CommandBody:
    """Add `--keep-last`, `--keep-daily` and the other retention count options. The command receives the given values as
    `counts`.
    """
    periods = ("", "hours", "days", "weeks", "months", "years")
    parameters = [
        Option([f"--{key.replace('_', '-')}"], type=click.IntRange(0), metavar="N", section="Retention",
               help=f"Keep the latest backup for each of the last N {period} that have backups."
               if period else "Keep the last N backups.")
        for key, period in zip(COUNTS, periods, strict=True)
    ]  # fmt: skip
    return attach(function, parameters, Family("counts", _given_counts))


def _given_counts(
    *, keep_last: int | None, keep_hourly: int | None, keep_daily: int | None, keep_weekly: int | None,
    keep_monthly: int | None, keep_yearly: int | None,
) -> Mapping[str, int]:  # fmt: skip
    numbers = (keep_last, keep_hourly, keep_daily, keep_weekly, keep_monthly, keep_yearly)
    return {key: number for key, number in zip(COUNTS, numbers, strict=True) if number is not None}


@own_command(
    examples="""
    sudo backstay config init
    backstay config init --to /mnt/backups
    backstay config init --to near=/mnt/backups --to far=s3://bucket/etcd --cluster payments --tier critical
    backstay config init --to /mnt/backups --schedule 02:00 --keep-daily 7 --keep-weekly 4 --keep-monthly 6
    backstay config init --endpoints http://127.0.0.1:2379 --to /mnt/backups --dry-run
    """,
    changes=True,
)
@connection_options
@click.option(
    "--to",
    "places",
    multiple=True,
    metavar="[NAME=]REPO",
    help="Where to store backups: a directory, s3://..., az://..., gs://... or sftp://...; may be repeated.",
)
@click.option("--cluster", default="", metavar="NAME", help=f"The name of the cluster. Default: {_CLUSTER}.")
@click.option(
    "--tier",
    default="",
    metavar="|".join(BUILT_IN),
    help=f"The backup policy (tier), which sets how often backups are taken and how long they are kept. Default: {_TIER}.",
)
@click.option(
    "--schedule",
    default="",
    metavar="TIME|CRON",
    help="When to take backups, overriding the tier's interval: a daily time such as 02:00, or a five-field cron expression.",
)
@click.option(
    "--timezone",
    default="",
    metavar="NAME",
    help="The time zone for --schedule, such as Europe/Berlin. Default: this host's time zone.",
)
@click.option(
    "--archive",
    default="",
    metavar="PERIOD",
    help="Run a service that archives every change within seconds, allowing point-in-time recovery for the last "
    "PERIOD, such as 7d.",
)
@click.option(
    "--no-archive",
    is_flag=True,
    help="Disable the change archive, which is used for point-in-time recovery, and keep only backups. By default, "
    "scheduled runs also archive all changes and keep them for seven days.",
)
@_count_options
@click.option(
    "--keys",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The directory for the new private keys. By default, they are saved next to FILE. If that location is in a "
    "Git working tree, backstay's state directory is used instead.",
)
@click.option(
    "--alert",
    multiple=True,
    metavar="WHO",
    help="Where to send an alert when backups fail: an email address, a webhook URL (https://...) or the path of an "
    "executable. May be repeated.",
)
@click.option(
    "--metrics-dir",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="The node_exporter textfile collector directory (*.prom files), to which each run writes its metrics.",
)
@recipient_option
@single_writer_option
@click.argument("file", type=click.Path(path_type=Path), default=NAME, metavar="[FILE]")
def command(
    call: Call,
    *,
    file: Path,
    places: tuple[str, ...],
    cluster: str,
    tier: str,
    schedule: str,
    timezone: str,
    archive: str,
    no_archive: bool,
    counts: Mapping[str, int],
    keys: Path | None,
    alert: tuple[str, ...],
    metrics_dir: Path | None,
    recipient: tuple[str, ...],
    single_writer: bool,
    connection: ConnectionSettings,
) -> None:
    """Write a configuration FILE (default: backstay.toml) for the etcd on this host, and create its repositories.

    Afterwards, run `backstay deploy systemd --start` to start taking backups. The host will also run a daily restore test and
    delete expired backups.

    The command also writes operator.key and, for each repository, a copy of the recovery kit. These files can decrypt
    the backups, so move them off this host; the daily restore test does not need them. Existing files are never
    overwritten, and rerunning the command with the same options has no effect. Without --to, the command prompts for
    the settings.

    With --alert, the command sends a test message and saves any webhook URL in a separate file that only you can read.
    Storage credentials are saved in /etc/backstay/backstay-CLUSTER.env for the systemd timer.

    To create only a repository, or to choose its keys yourself, use `backstay init`.
    """
    _check_file(file, places)
    recipients = _checked_recipients(recipient)
    changes = _changes(schedule, timezone, archive, no_archive, counts, call.environment)
    reached = _find_etcd(call, connection)
    if not places:
        places, cluster, tier, alert = _asked(cluster, tier or (_TIER if changes else ""), alert)
    state = Access.from_arguments((), call.environment).state_directory
    directory = (keys or secret_directory(file, state)).absolute()
    repositories = named_locations(places)
    kept = Keys(directory / OPERATOR_FILE, {name: directory / kit_file_name(name) for name in repositories})
    settings = _cluster_settings(reached, cluster or _CLUSTER, tier or _TIER, repositories, kept.operator)
    settings = replace(settings, changes=changes, keeps_changes=not (archive or no_archive))
    settings = _with_host_settings(settings, alert, metrics_dir, call.environment)
    setup = _plan(call, file, settings, kept, connection.password)
    if file_status.exists(file):
        _confirm_repetition(call, setup, recipients)
        return
    _refuse_existing_keys(kept)
    if keys is not None:
        require_outside_git(keys, "--keys")
    require_resolved(settings.receivers)
    if burst := burst_warning(setup.tier):
        call.reporting.warn(burst)
    undeletable = () if call.dry_run else _create(call, setup, recipients, single_writer=single_writer)
    is_manual = not call.dry_run and remember_start(reached.options, call.environment, os.path.realpath(file))
    needs_no_root = is_manual and os.geteuid() != 0
    _note_what_lacks(call, setup, has_password=bool(connection.password), needs_no_root=needs_no_root)
    following = next_commands(file, settings.cluster, setup.credentials.unsaved, needs_no_root=needs_no_root)
    call.show(_as_data(setup, is_written=not call.dry_run), lambda: _as_text(call, setup, following, undeletable))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Setup:
    """The configuration, keys and credentials that `config init` will create. `text` is the contents of the
    configuration file, and `lacking` contains findings about anything that the backups will not include.
    """

    file: Path
    text: str
    settings: ClusterSettings
    tier: Tier
    keys: Keys
    lacking: Sequence[Finding]
    access: Access
    credentials: TimerCredentials
    alerts: AlertFiles


def _check_file(file: Path, places: Sequence[str]) -> None:
    if not places and (file_status.is_dir(file) or ("/" in str(file) and not file.suffix)):
        raise errors.Usage(
            f"`{file}` looks like a repository location, but this argument must be the path of a configuration file",
            next_step=f"specify the repository with `{fragment('--to {}', file)}`",
        )
    if file_status.exists(file) and not (places and file_status.is_file(file)):
        raise _exists_error(file)


def _checked_recipients(texts: tuple[str, ...]) -> list[tuple[str, str]]:
    recipients = labelled_recipients(texts)
    for label, public in recipients:
        new_recipient(label, public)  # Reject an invalid recipient before anything is created.
    return recipients


def _find_etcd(call: Call, connection: ConnectionSettings) -> Reached:
    reached = reach(connection, root=host_root(call.environment))
    reached.report(call.reporting)
    is_guessed = reached.installation is None and connection.endpoints is None
    if is_guessed and (problem := unexpected_tls(reached.options.endpoints[0])) is not None:
        raise problem
    return reached


def _with_host_settings(
    settings: ClusterSettings, alert: Sequence[str], metrics_dir: Path | None, environment: Mapping[str, str]
) -> ClusterSettings:
    return replace(
        settings,
        receivers=tuple(dict.fromkeys(filter(None, map(str.strip, alert)))),
        metrics_dir=os.path.abspath(metrics_dir) if metrics_dir else "",
        state_directory=Access.from_arguments((), environment).personal_state,
    )


def _plan(call: Call, file: Path, settings: ClusterSettings, keys: Keys, password: str | None) -> _Setup:
    """Plan the setup without writing anything. Raise `ConfigurationInvalid` if the settings do not produce a valid
    configuration.
    """
    settings, lacking = _with_companions(settings, host_root(call.environment))
    inline = text_of(settings)
    access = Access.from_arguments((), call.environment).of(read(inline.encode()).require(str(file)))
    alerts = plan_alert_files(settings.receivers, secret_directory(file, access.state_directory))
    text = text_of(replace(settings, receivers=alerts.settings))
    configuration = read(text.encode()).require(str(file))
    cluster = configuration.clusters[settings.cluster]
    access = access.of(configuration)
    variables = {**call.environment, "BACKSTAY_PASSWORD": password} if password else call.environment
    return _Setup(
        file=file,
        text=text,
        settings=settings,
        tier=cluster.tier,
        keys=keys,
        lacking=lacking,
        access=access,
        credentials=TimerCredentials(file, configuration, cluster, replace(access, environment=variables)),
        alerts=alerts,
    )


def _confirm_repetition(call: Call, setup: _Setup, recipients: Sequence[tuple[str, str]]) -> None:
    """Report that the configuration and repositories already exist. Raise `TargetExists` if they are incomplete or have
    different settings.
    """
    publics = (public for _, public in recipients)
    locations = setup.settings.repositories.values()
    if not _has_same_settings(setup) or not has_repositories(locations, publics, setup.access):
        raise _exists_error(setup.file)
    call.show(
        _as_data(setup, is_written=False),
        lambda: f"{setup.file} and its repositories already exist with these settings; no changes were made",
    )


def _has_same_settings(setup: _Setup) -> bool:
    """Check whether the existing file was written by this command with the same options, possibly by an earlier release."""
    existing = read(setup.file.read_bytes()).configuration
    if existing is None or resolve_receivers(existing.receivers) != resolve_receivers(setup.settings.receivers):
        return False
    settings = replace(setup.settings, receivers=existing.receivers)
    texts = (text_of(settings), text_of(replace(settings, keeps_changes=False)))
    return any(read(text.encode()).configuration == existing for text in texts)


def _refuse_existing_keys(keys: Keys) -> None:
    for path in (keys.operator, *keys.recovery.values()):
        if file_status.exists(path):
            raise errors.TargetExists(
                f"the key file `{path}` already exists and will not be overwritten",
                where=str(path),
                next_step="specify a different directory with --keys",
            )


def _create(call: Call, setup: _Setup, recipients: Sequence[tuple[str, str]], *, single_writer: bool) -> list[str]:
    """Create the keys, the repositories and the configuration file. Return the repositories whose storage does not
    allow deletion.
    """
    repositories = setup.settings.repositories
    # Create the parent directory only for the system-wide configuration file. For any other path, a missing directory
    # may indicate a typo or an unmounted disk.
    if setup.file == machine.system_configuration():
        with translated(setup.file):
            setup.file.parent.mkdir(exist_ok=True)
    if (conflict := setup.credentials.conflict()) is not None:
        call.reporting.warn(f"{conflict}; {conflict.next_step}")
    prepare_secret_directory(setup.keys.operator.parent, setup.access.state_directory)
    undeletable = make_repositories(
        repositories, setup.keys, setup.access, call.reporting, recipients=recipients, single_writer=single_writer
    )
    warn_shared_disk(repositories, host_root(call.environment), call.reporting)
    setup.alerts.save(setup.access.state_directory, call.reporting)
    # The file can be world-readable because it does not contain secrets.
    write_durable(LocalDisk(), setup.file, setup.text.encode(), mode=0o644)
    setup.credentials.save(call.reporting)
    for receiver in resolve_receivers(setup.settings.receivers).receivers:
        send_test(receiver, setup.settings.cluster, setup.access, call.reporting)
    return undeletable


def _note_what_lacks(call: Call, setup: _Setup, *, has_password: bool, needs_no_root: bool) -> None:
    missing = f"{setup.file} does not contain the password for {setup.settings.user}"
    if setup.settings.user and needs_no_root:
        call.reporting.note(f"{missing}. Set it in the BACKSTAY_PASSWORD environment variable")
    elif setup.settings.user and (setup.credentials.unsaved or not has_password):
        call.reporting.note(
            f"{missing}. Set the password in the BACKSTAY_PASSWORD environment variable before you run the next "
            "command (with `sudo`, add --preserve-env=BACKSTAY_PASSWORD). `deploy systemd` saves the password for "
            "future backups"
        )
    for finding in setup.lacking:
        if finding.severity is Severity.NOTE:
            call.reporting.note(f"{finding.sentence}; {finding.remedy}")
        else:
            call.reporting.warn(f"backups will be incomplete: {finding.sentence}; {finding.remedy}", code=finding.code)
    if note := native.slowness_note():
        call.reporting.note(note)


def _exists_error(file: Path) -> errors.BackstayError:
    return errors.TargetExists(
        f"the file `{file}` already exists and will not be modified",
        where=str(file),
        next_step=advice(
            "to add a repository, run `backstay config add --to REPO`. To change other settings, such as the "
            "schedule, edit the file and then run `backstay config check` and `sudo backstay deploy systemd "
            "--start`. To create a separate configuration, specify a different file name"
        ),
    )


def _changes(
    schedule: str,
    timezone: str,
    archive: str,
    no_archive: bool,
    counts: Mapping[str, int],
    environment: Mapping[str, str],
) -> dict[str, str | int]:
    """Return the tier settings that the command-line options override, which may be none. Raise `Usage` if an option is
    invalid.
    """
    if archive and no_archive:
        raise errors.Usage(
            "--archive and --no-archive are mutually exclusive", next_step="remove one of the two options"
        )
    changes: dict[str, str | int] = {key: text for key, text in (("schedule", schedule), ("archive", archive)) if text}
    if schedule or timezone or counts:
        changes["timezone"] = timezone or local_zone_name(environment, host_root(environment))
    for key, check in (("schedule", values.schedule), ("timezone", values.zone), ("archive", values.period)):
        try:
            if key in changes:
                check(changes[key])
        except Wrong as wrong:
            raise errors.Usage(wrong.problem, where=f"--{key}", next_step=wrong.suggestion) from None
    return {**changes, **counts}


def _asked(cluster: str, tier: str, alert: tuple[str, ...]) -> tuple[tuple[str, ...], str, str, tuple[str, ...]]:
    """Prompt for the backup location, cluster name, tier and alert receiver. Raise `Usage` if stdin is not a terminal."""
    if not sys.stdin.isatty():
        raise errors.Usage(
            "--to is required",
            why="--to is required when running non-interactively, because backstay cannot ask where to store backups",
            next_step="add `--to /mnt/backups`, or another location such as `--to s3://bucket/etcd`",
        )
    location = click.prompt("Backup location (a directory, s3://bucket/prefix or sftp://user@host/directory)", err=True)
    cluster = cluster or click.prompt("Cluster name", default=_CLUSTER, err=True)
    if not tier:
        for built_in in BUILT_IN.values():
            click.echo(f"  {built_in.name}: a backup every {built_in.every}, kept {built_in.keep}", err=True)
        tier = click.prompt("Backup tier", type=click.Choice(list(BUILT_IN)), default=_TIER, err=True)
    if not alert:
        question = (
            "Where to send failure alerts (an email address, https://WEBHOOK or the path of an executable; press "
            "Enter to skip)"
        )
        alert = (click.prompt(question, default="", show_default=False, err=True),)
    return (location,), cluster, tier, alert


def named_locations(locations: Sequence[str], taken: Collection[str] = ()) -> dict[str, str]:
    """Map repository names to the locations given with `--to`, making directory paths absolute. `taken` lists the names
    that are already in use.
    """
    found: dict[str, str] = {}
    # The default names that `config init` assigns must not change, because scripts depend on them.
    stem = "repository" if taken else "place"
    for number, written in enumerate(locations, start=len(taken)):
        name, separator, location = written.partition("=")
        if not separator or "/" in name:
            name, location = PLACES[number] if number < len(PLACES) else f"{stem}-{number + 1}", written
        if name in found or name in taken:
            raise errors.Usage(
                f"two repositories are named {name!r}",
                where="--to",
                next_step="give each one a unique name with `--to NAME=REPO`",
            )
        if parse_location(location).scheme == "file" and "://" not in location:
            location = os.path.abspath(os.path.expanduser(location))
        found[name] = location
    return found


def _cluster_settings(
    reached: Reached, cluster: str, tier: str, repositories: dict[str, str], identity: Path
) -> ClusterSettings:
    credentials = reached.options.credentials
    return ClusterSettings(
        cluster,
        reached.lasting_urls,
        tier,
        repositories,
        str(identity),
        cacert=_absolute(credentials.cacert),
        cert=_absolute(credentials.cert),
        key=_absolute(credentials.key),
        user=credentials.user,
    )


def _with_companions(settings: ClusterSettings, root: Path) -> tuple[ClusterSettings, tuple[Finding, ...]]:
    """Add this host's control-plane file layout to `settings` if the cluster runs on this host. Also return findings
    about files that the backups will still omit.
    """
    cacert = Path(settings.cacert) if settings.cacert else None
    layout = layout_for(root, settings.endpoints, cacert)
    if layout is None:
        return settings, ()
    companions = (layout, KUBELET_INSTANCE) if os.path.isfile(f"{root}{KUBELET_INSTANCE}") else (layout,)
    return replace(settings, companions=companions), gaps(root, settings.endpoints, cacert, companions)


def _absolute(path: str) -> str:
    return os.path.abspath(path) if path else ""


def warn_shared_disk(repositories: Mapping[str, str], root: Path, reporting: Reporting) -> None:
    """Print a note about repositories that are on the system disk, which often means that the intended disk is not mounted."""
    directories = [
        Path(parsed.path) for parsed in map(parse_location, repositories.values()) if parsed.scheme == "file"
    ]
    shared = [
        str(path)
        for path in directories
        if file_status.exists(root) and file_status.exists(path) and path.stat().st_dev == root.stat().st_dev
    ]
    if shared:
        reporting.note(
            f"Note: {enumerated(shared)} {plural(len(shared), 'is', 'are')} on the same disk as the operating system. "
            "If that disk fails, the backups will be lost with it. Mount a separate disk or a network share there, or "
            "use remote storage."
        )


def _as_data(setup: _Setup, *, is_written: bool) -> dict[str, Plain]:
    """Return the result for JSON and YAML output, excluding secrets."""
    return {
        "file": str(setup.file),
        "text": setup.text,
        "repositories": [{"name": name, "location": at} for name, at in setup.settings.repositories.items()],
        "keys": [str(setup.keys.operator), *map(str, setup.keys.recovery.values())],
        "written": is_written,
        "findings": findings_plain(setup.lacking),
    }


def _as_text(call: Call, setup: _Setup, following: Sequence[Command], undeletable: Sequence[str]) -> str:
    """Format the result for the user, listing the files written, the keys to move off this host and the next commands to run."""
    tier = setup.tier
    repositories = setup.settings.repositories
    changes = "" if tier.changes is None else f" and {describe_changes(tier.changes)}"
    effect = [("Backups", describe_schedule(tier, call.now())), ("Retention", describe_kept(tier) + changes)]
    if not (setup.settings.receivers or call.environment.get(VARIABLE)):
        effect.append(("Alerts", NO_ALERT))
    if call.dry_run:
        preview = pairs(
            [(f"Would create repository {name}", location) for name, location in repositories.items()] + effect
        )
        return f"{setup.text}\n{preview}\nNo files were written."
    rows = [
        ("Wrote", str(setup.file)),
        ("etcd", ", ".join(setup.settings.endpoints)),
        *((f"Repository {name}", location) for name, location in repositories.items()),
    ]
    deletes = (
        f"needs permission to delete files in {' and '.join(undeletable)}" if undeletable else "deletes expired backups"
    )
    rows += [*effect, ("This host", f"runs a daily restore test and {deletes}")]
    kit, *same = setup.keys.recovery.values()
    away = [
        f"{setup.keys.operator} decrypts all backups. Keep it where you run restores.",
        f"{kit} is the emergency recovery kit. Print it and keep it safe.",
        *(f"{path} is a copy of the same kit. Move or delete it too." for path in same),
    ]
    commands = "\n".join(f"  {next_command}" for next_command in following)
    return f"{pairs(rows)}\n\n{keys_advice(away)}\n\nNext:\n{commands}"
