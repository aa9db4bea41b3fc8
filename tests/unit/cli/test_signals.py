"""Ctrl-C ends a command as an interruption, wherever it comes."""

from __future__ import annotations

from backstay import errors
from backstay.cli.error_handler import describe, exit_status


def test_ctrl_c_while_a_class_is_created_is_an_interruption() -> None:
    """Python 3.11 wraps it: `verify` ended with "unexpected RuntimeError"."""
    problem = RuntimeError("Error calling __set_name__ on 'Field' instance 'environment'")
    problem.__cause__ = KeyboardInterrupt()
    assert describe(problem).kind is errors.INTERRUPTED
    assert exit_status(problem, None) == 130
