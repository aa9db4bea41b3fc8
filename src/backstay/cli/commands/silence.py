"""The `backstay silence` command, which mutes a cluster's availability alerts during planned maintenance."""

from datetime import timedelta

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.cli.options.repository import repository_options
from backstay.cli.options.shared import switch_option
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.status_fields import silence_plain
from backstay.cli.output.times import moment
from backstay.config.parser import load
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, options, suggest
from backstay.findings.repositories import STORE_CLOCK_DIFFERS
from backstay.jobs.backup.audit_record import operator_name
from backstay.jobs.backup.new_silence import SilenceResult, set_silence, silenced_repositories
from backstay.repository.notes.silence import LONGEST, Silence
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.text.durations import InvalidLength, read_length
from backstay.text.plural import enumerated

_LONGEST_REASON = 200


@own_command(
    examples="""
    sudo backstay silence --for 2h --reason "upgrade to Kubernetes 1.35"
    sudo backstay silence --end
    """,
    changes=True,
)
@click.option("--for", "length", default="", metavar="PERIOD", help="The duration of the silence, up to 24h.")
@click.option(
    "--reason",
    default="",
    metavar="TEXT",
    help="The reason for muting alerts. Anyone with read access to the storage can see this text.",
)
@switch_option("--end", help="End the silence now.")
@click.option("--cluster", default="", metavar="NAME", help="The cluster to use, if backstay.toml defines several.")
@repository_options
def command(call: Call, *, length: str, reason: str, end: bool, cluster: str, access: Access) -> ExitStatus:
    """Mute a cluster's availability alerts during planned maintenance, on all of its hosts and in the bundled Prometheus rules.

    Backups continue during a silence. Alerts are still sent for data loss, deleted namespaces, storage failures and an exceeded
    RPO, and active alerts remain active. If a problem persists when the silence ends, an alert is sent then. A new silence replaces
    the previous one.

    The silence is stored as a signed note in the repositories, so this host needs a trusted signing key (see `backstay admit`).
    The exit status is 3 if the note could not be stored in a repository. External heartbeat checks, such as Healthchecks, must be
    paused separately.
    """
    duration = _duration(length, reason, end=end)
    file = access.configuration_file()
    configuration = load(file)
    chosen = named_cluster(configuration, cluster, file)
    access = access.of(configuration)
    now = call.now()
    silence = Silence(now, now + duration, reason.strip(), operator_name(call.environment))
    if call.dry_run:
        result = SilenceResult(silence, [copy.name for copy in silenced_repositories(chosen, access)], {})
    else:
        result = set_silence(configuration, chosen, silence, access, call.reporting)
    for name, problem in result.failures.items():
        call.reporting.warn(f"the silence could not be recorded in {name}: {problem}", code=problem.kind.code)
    for name in result.misdated_in:
        call.reporting.warn(
            f"the clocks of this host and the storage for {name} differ by more than 5 minutes. Other hosts and "
            "Prometheus may ignore the silence or apply it at the wrong time. Correct the clock and run the command "
            "again",
            code=STORE_CLOCK_DIFFERS.code,
        )
    plain = {
        "cluster": chosen.name,
        **silence_plain(result.silence),
        "repositories": list(result.stored),
        "missing_in": list(result.failures),
    }
    call.show(plain, lambda: _text(chosen.name, result, cluster, is_dry_run=bool(call.dry_run)))
    is_complete = result.is_published and not result.failures and not result.misdated_in
    return ExitStatus.OK if is_complete else ExitStatus.WARNINGS


def _duration(length: str, reason: str, *, end: bool) -> timedelta:
    """Return the duration of the new silence, which is zero with --end. Raise `Usage` if the options are invalid."""
    if end == bool(length):
        raise errors.Usage(
            "specify either --for to start a silence or --end to end it",
            next_step="for example, add --for 2h --reason upgrade",
        )
    if len(reason) > _LONGEST_REASON or not reason.isprintable() or not (end or reason.strip()):
        raise errors.Usage(f"--reason must be a single line of 1 to {_LONGEST_REASON} characters")
    if end:
        return timedelta()
    try:
        seconds = read_length(length).seconds
    except InvalidLength as problem:
        raise errors.Usage(problem.reason, where="--for", next_step=problem.hint) from problem
    if seconds is None or seconds > LONGEST.total_seconds():
        raise errors.Usage(
            "a silence cannot last longer than 24 hours",
            where="--for",
            next_step="start another silence if the maintenance takes longer",
        )
    return timedelta(seconds=seconds)


def _text(name: str, result: SilenceResult, typed_cluster: str, *, is_dry_run: bool) -> str:
    until = result.silence.until
    if until == result.silence.time:
        verb = "would end" if is_dry_run else "has ended"
        return paragraph(
            f"Any active silence for {name} {verb}. The next run will send alerts for any remaining problems."
        )
    end = suggest(OWN, "sudo backstay silence --end{}", options("--cluster", [typed_cluster] if typed_cluster else []))
    sentences = (
        f"Availability alerts for {name} {'would be' if is_dry_run else 'are'} muted until {moment(until)} (recorded "
        f"in {enumerated(result.stored)}). Backups continue, and alerts are still sent for data loss or an exceeded "
        "RPO.",
        "If you use an external heartbeat check, pause it separately.",
    )
    return "\n".join((*map(paragraph, sentences), f"To end the silence early, run `{end}`"))
