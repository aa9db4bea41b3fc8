"""`backstay config check`: find the mistakes in backstay.toml."""

from __future__ import annotations

from pathlib import Path

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import chosen_file, config_option, switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import printable
from backstay.config.model import Configuration
from backstay.config.parser import Reading, check_file
from backstay.errors import ExitStatus
from backstay.text.plural import counted


@own_command(
    examples="""
    backstay config check
    backstay config check deploy/backstay.toml
    backstay config check --test-alert
    backstay config check -o json | jq -r '.mistakes[] | "\\(.line): \\(.suggestion)"'
    """
)
@config_option
@switch_option("--test-alert", help="Also send a test message to the receiver of `alert`.")
@click.argument("file", required=False, default="", metavar="[FILE]")
def check(call: Call, *, file: str, config: str, test_alert: bool) -> int:
    """Read FILE, or the usual configuration, and list every mistake with its line, the expected value, and a suggestion.

    Only the file is checked: the command contacts no cluster and no storage. The exit status is 2 if there are mistakes, and 3 if
    --test-alert could not send its message.
    """
    path = chosen_file(file or config)
    reading = check_file(path)
    call.show(_reading_plain(path, reading), lambda: _reading_text(path, reading))
    if reading.configuration is None:
        return ExitStatus.USAGE
    return _test_alert(reading.configuration, call) if test_alert else ExitStatus.OK


def _test_alert(configuration: Configuration, call: Call) -> ExitStatus:
    """Send a test message. Raises `USAGE` without a receiver."""
    from backstay.cli.commands.run.alerts import chosen_receiver, send_test

    receiver = chosen_receiver(configuration, call.environment)
    if receiver is None:
        raise errors.USAGE.error(
            "the configuration has no receiver for alerts",
            next_step='add the line alert = "ops@example.org" at the beginning of the file, above all [sections]',
        )
    is_sent = send_test(receiver, ", ".join(configuration.clusters) or "no cluster", call.environment, call.reporting)
    return ExitStatus.OK if is_sent else ExitStatus.WARNINGS


def _reading_plain(path: Path, reading: Reading) -> dict[str, Plain]:
    """The result for JSON and YAML. The lists of names are empty if there are mistakes."""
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
    """The result for people."""
    found = reading.configuration
    if found is None:
        return "\n".join(printable(mistake.text(str(path))) for mistake in reading.mistakes)
    counts = (
        (len(found.clusters), "cluster", "clusters"),
        (len(found.repositories), "repository", "repositories"),
    )
    summary = ", ".join(counted(count, one, many) for count, one, many in counts)
    return f"{printable(path)}: no mistakes; {summary}"
