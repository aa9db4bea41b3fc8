"""A finding names its alert where it is declared."""

import subprocess
import sys

import pytest

_UNKNOWN_ROUTES = """
import backstay.backups.agent.troubles
from backstay.errors.findings import Route, catalogue

known = catalogue()
from backstay.cli.commands.explain.finding_modules import load_findings

load_findings()
print(*(code for code, kind in catalogue().items() if kind.route != Route() and code not in known))
"""


@pytest.mark.slow
def test_the_route_of_a_stored_problem_is_known_in_a_process_that_has_not_met_it() -> None:
    assert subprocess.check_output([sys.executable, "-c", _UNKNOWN_ROUTES], text=True).split() == []
