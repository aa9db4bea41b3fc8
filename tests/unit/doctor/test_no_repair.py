"""What `doctor --fix` says when it changes nothing."""

from __future__ import annotations

from unittest import mock

import pytest

from backstay.cli.output.diagnosis import report_no_repair


@pytest.mark.parametrize(
    ("wanted", "advice"), [("", "also add --cause port-taken"), ("port-taken", "run the command again")]
)
def test_an_option_is_asked_for_only_if_it_is_missing(wanted: str, advice: str) -> None:
    call = mock.Mock()
    report_no_repair(call, wanted, "port-taken", has_repair=True)
    assert call.reporting.warn.call_args.args[0].endswith(advice)
