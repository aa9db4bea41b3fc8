"""The benchmark of everyday commands covers the whole command table."""

from backstay.cli.command_table import TABLE
from bench.everyday.rows import COMMANDS, NOT_TIMED


def test_every_command_is_either_timed_or_listed_with_a_reason() -> None:
    timed = {name.partition(" (")[0] for name in COMMANDS} - {"--help"}
    assert timed.isdisjoint(NOT_TIMED)
    assert timed | set(NOT_TIMED) == {row.path for row in TABLE}


def test_each_row_runs_the_command_in_its_name() -> None:
    assert [name for name, row in COMMANDS.items() if not row.line.startswith(name.partition(" (")[0])] == []
