"""What `doctor --fix` says when it changes nothing."""

from unittest import mock

import pytest

from backstay.cli.output.diagnosis import report_no_repair


@pytest.mark.parametrize(
    ("has_yes", "wanted", "advice"),
    [
        (True, "", "add --cause port-taken to allow it"),
        (True, "port-taken", "run the command again to apply the repair"),
        (False, "", "run the command again to apply the repair"),
        (False, "port-taken", "run the command again to apply the repair"),
    ],
)
def test_an_option_is_asked_for_only_if_it_is_missing(has_yes: bool, wanted: str, advice: str) -> None:
    call = mock.Mock(yes=has_yes)
    report_no_repair(call, wanted, "port-taken", has_repair=True)
    assert call.reporting.warn.call_args.args[0].endswith(advice)
