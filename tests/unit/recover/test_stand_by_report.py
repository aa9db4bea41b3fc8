"""The report of `recover --stand-by` prints a command that runs as it is."""

import re
import shlex

import pytest

from backstay.cli.commands.recover.command import command
from backstay.cli.commands.recover.reports import stand_by_text
from backstay.recover import StandByReport


@pytest.mark.parametrize("founder", ["", "cp1", "cp2"])
def test_the_printed_command_needs_only_the_printed_option(founder: str) -> None:
    report = StandByReport(id="", host="cp2", aside="", survivor="cp2 data=whole", journal="", founder=founder)
    text = stand_by_text(report, in_full=False)
    (printed,) = re.findall(r"`(?:sudo )?backstay recover([^`]*)`", text)
    options = command.make_context("recover", shlex.split(printed + text.splitlines()[-1])).params
    assert (options["source"], options["seen"]) == (None, ("cp2 data=whole",))
