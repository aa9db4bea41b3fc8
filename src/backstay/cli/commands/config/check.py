"""`backstay config check`: validate backstay.toml."""

import stat
from collections.abc import Iterator
from pathlib import Path

import click

from backstay import errors
from backstay.backups.agent.alert_receivers import VARIABLE
from backstay.backups.agent.alert_references import is_secret, resolve_receivers
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import chosen_file, chosen_files, config_option, switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import printable
from backstay.config.kubernetes_gaps import kubernetes_gaps
from backstay.config.model import Configuration
from backstay.config.objectives import unkept_changes
from backstay.config.parser import Reading, check_file, text_with_newlines
from backstay.config.problems import Mistake, nearest
from backstay.config.toml_lines import line_of, lines_of_keys
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, suggest
from backstay.findings.catalogue import catalogue
from backstay.policy.effect import burst_warning
from backstay.runtime import file_status
from backstay.text.file_references import POD_SECRETS
from backstay.text.plural import counted
lazy from backstay.daemon.alerts import chosen_receivers, send_test
lazy from backstay.doctor.accepted_warnings import acceptable, why_not_acceptable
lazy from backstay.jobs.setup.configured_keys import check_identities
lazy from backstay.resolve.repositories import Access


@own_command(
    examples="""
    backstay config check
    backstay config check deploy/backstay.toml
    backstay config check clusters/    # every configuration in a directory
    backstay config check --test-alert
    backstay config check -o json | jq -r '.mistakes[] | "\\(.line): \\(.suggestion)"'
    """
)
@config_option
@switch_option(
    "--test-alert", help="Also send a test alert to every receiver listed under `alert` in the configuration file."
)
@click.argument("file", required=False, default="", metavar="[FILE]")
def check(call: Call, *, file: str, config: str, test_alert: bool) -> int:
    """Validate FILE, or the default configuration file, and list every error with its line number, the expected value and a
    suggested fix.

    If a repository's `identity` key file is on this host, the command checks that the key matches the repository. No
    other check connects to a repository. The command also warns if a Kubernetes cluster's backups would omit the
    control-plane files or the changes between backups. The exit status is 2 if there are errors, and 3 if --test-alert
    could not send its message.
    """
    if file_status.is_dir(Path(file or config)) and (file or config):
        if test_alert:
            raise errors.Usage("--test-alert requires a single file, not a directory", where=file or config)
        readings = {path: _checked(path, call) for path in chosen_files(file or config)}
        call.show(
            [_reading_plain(*both) for both in readings.items()],
            lambda: "\n".join(_reading_text(*both) for both in readings.items()),
        )
        return ExitStatus.USAGE if any(reading.mistakes for reading in readings.values()) else ExitStatus.OK
    path = chosen_file(file or config)
    reading = _checked(path, call)
    call.show(_reading_plain(path, reading), lambda: _reading_text(path, reading))
    if reading.configuration is None:
        return ExitStatus.USAGE
    return _test_alert(reading.configuration, call) if test_alert else ExitStatus.OK


def _checked(path: Path, call: Call) -> Reading:
    reading = check_file(path)
    if reading.configuration is None:
        return reading
    mistakes = (
        *_wrong_references(path, reading.configuration, call),
        *_wrong_keys(path, reading.configuration, call),
        *_wrong_codes(path, reading.configuration),
    )
    if mistakes:
        return Reading(configuration=None, mistakes=mistakes)
    for cluster in reading.configuration.clusters.values():
        if burst := burst_warning(cluster.tier):
            call.reporting.warn(f"{path}: {cluster.name}: {burst}")
        if unkept := unkept_changes(cluster):
            call.reporting.warn(f"{path}: {cluster.name}: {unkept}")
        for gap in kubernetes_gaps(cluster):
            call.reporting.warn(f"{path}: {cluster.name}: {gap}")
    return reading


def _wrong_references(path: Path, configuration: Configuration, call: Call) -> Iterator[Mistake]:
    """Check the files that the `alert` setting refers to, and yield an error for each unusable one.

    A file is reported as unchecked instead if the current user is not allowed to read it or it exists only in the pods.
    A warning is also printed if the configuration file contains a secret that other users can read.
    """
    if any(map(is_secret, configuration.receivers)) and path.stat().st_mode & (stat.S_IRGRP | stat.S_IROTH):
        deploy = suggest(OWN, "sudo backstay deploy systemd --start")
        call.reporting.warn(
            f"{path}: other users can read the secret in `alert`. Run `{deploy}` to move the secret to a file with "
            'mode 0600, or create that file yourself and set alert = "file:PATH"'
        )
    for problem in resolve_receivers(configuration.receivers).unresolved:
        if problem.is_denied:
            call.reporting.warn(f"the alert receiver in {problem.file} was not checked: {problem.why}")
        elif problem.file.is_relative_to(POD_SECRETS) and "KUBERNETES_SERVICE_HOST" not in call.environment:
            call.reporting.note(
                f"the alert receiver in {problem.file} was not checked, because that file exists only in the pods"
            )
        else:
            yield Mistake(
                line=line_of(lines_of_keys(text_with_newlines(path.read_bytes())), ("alert",)),
                key="alert",
                problem=f"{problem.file} cannot be used: {problem.why}",
                expected="a file that contains one alert destination, such as a webhook URL",
                suggestion="write the alert destination to that file and set the file's mode to 0600, or correct the path",
            )


def _wrong_keys(path: Path, configuration: Configuration, call: Call) -> Iterator[Mistake]:
    """Yield an error for each `identity` setting whose private key cannot decrypt its repository, and warn about keys
    that could not be checked.
    """
    entries = [entry for entry in configuration.repositories.values() if entry.identity is not None]
    if not entries:
        return
    with call.reporting.waiting("checking the keys"):
        results = check_identities(entries, Access.from_arguments((), call.environment))
    if absent := [entry.name for entry in entries if entry.name not in results]:
        call.reporting.note(f"the key for {', '.join(absent)} was not checked, because it is not on this host")
    lines = lines_of_keys(text_with_newlines(path.read_bytes()))
    for name, result in results.items():
        key = ("repositories", name, "identity")
        if isinstance(result, errors.BackstayError):
            call.reporting.warn(f"the key for {name} was not checked: {result}")
        elif not result:
            yield Mistake(
                line=line_of(lines, key),
                key=".".join(key),
                problem=f"{configuration.repositories[name].identity} cannot decrypt this repository",
                expected="the private key of one of the recipients listed by "
                f"`{suggest(OWN, 'backstay recipient list {}', name)}`",
                suggestion="specify one of those keys, or add this key with `backstay recipient add`",
            )


def _wrong_codes(path: Path, configuration: Configuration) -> Iterator[Mistake]:
    """Yield an error for each code in `accept_warnings` that cannot be suppressed."""
    codes = [(cluster.name, code) for cluster in configuration.clusters.values() for code in cluster.accept_warnings]
    if not codes:
        return
    lines = lines_of_keys(text_with_newlines(path.read_bytes()))
    for cluster, code in codes:
        if why := why_not_acceptable(code):
            key = ("clusters", cluster, "accept_warnings")
            meant = "" if code in catalogue() else nearest(code, acceptable(catalogue()))
            yield Mistake(
                line=line_of(lines, key),
                key=".".join(key),
                problem=f"{code} cannot be suppressed, because {why}",
                expected=f"a warning code, as shown by `{suggest(OWN, 'sudo backstay doctor -v')}`",
                suggestion=f'use "{meant}"' if meant else "remove this code",
            )


def _test_alert(configuration: Configuration, call: Call) -> ExitStatus:
    """Send a test alert to each receiver. The environment variables saved for the systemd units are loaded first,
    because they may define receivers or their credentials. Raise `Usage` if no receiver is configured.
    """
    access = Access.from_arguments((), call.environment).of(configuration)
    access = access.for_recovery(access.root)
    receivers = chosen_receivers(configuration, access.environment)
    unread = () if access.environment.get(VARIABLE) else resolve_receivers(configuration.receivers).unresolved
    if not receivers and not unread:
        raise errors.Usage(
            "no alert receivers are configured",
            next_step='add the line alert = "ops@example.org" at the top of the file, before any [section]',
        )
    clusters = ", ".join(configuration.clusters) or "no cluster"
    were_sent = [send_test(receiver, clusters, access, call.reporting) for receiver in receivers]
    return ExitStatus.OK if all(were_sent) and not unread else ExitStatus.WARNINGS


def _reading_plain(path: Path, reading: Reading) -> dict[str, Plain]:
    """Return the validation result for JSON and YAML output. The lists of names are empty if there are errors."""
    found = reading.configuration
    return {
        "file": str(path),
        "clusters": [] if found is None else list(found.clusters),
        "repositories": [] if found is None else list(found.repositories),
        "tiers": [] if found is None else list(found.tiers),
        "mistakes": [
            {
                "line": mistake.line,
                "key": mistake.key,
                "problem": mistake.problem,
                "expected": mistake.expected,
                "suggestion": mistake.suggestion,
            }
            for mistake in reading.mistakes
        ],
    }


def _reading_text(path: Path, reading: Reading) -> str:
    """Format the validation result as human-readable text."""
    found = reading.configuration
    if found is None:
        return "\n".join(printable(mistake.text(str(path))) for mistake in reading.mistakes)
    counts = (
        (len(found.clusters), "cluster", "clusters"),
        (len(found.repositories), "repository", "repositories"),
    )
    summary = ", ".join(counted(count, one, many) for count, one, many in counts)
    return f"{printable(path)}: no errors; {summary}"
