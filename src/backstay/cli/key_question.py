"""Asks a person for a key, after the keys of this host and of backstay.toml have not opened a backup."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Any

import click

from backstay import errors


def with_typed_key(problem: errors.BackstayError, options: Mapping[str, Any]) -> dict[str, Any] | None:
    """The `options` of a command with the key file that the user types; None if `problem` is to end the command.

    A command meets a missing key before it changes anything, so it can start again.
    """
    is_locked = isinstance(problem, errors.KeyUnavailable | errors.DecryptionFailed)
    given = options.get("identity")
    if not is_locked or not isinstance(given, tuple) or options.get("yes") or not sys.stdin.isatty():
        return None
    click.echo(problem.what, err=True)
    typed: str = click.prompt(
        "File with the secret key, or the recovery kit (Enter to stop)", default="", show_default=False, err=True
    )
    return {**options, "identity": (*given, typed.strip())} if typed.strip() else None
