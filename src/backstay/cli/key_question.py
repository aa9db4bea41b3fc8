"""Prompts for a private key without echoing it, either for `--identity -` or when no available key can decrypt a backup."""

import os
import select
import sys
import termios
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from backstay import errors
from backstay.cli.output.tables import printable
from backstay.crypto.pasted_keys import AGE_IDENTITY, SIGNING_KEY
from backstay.resolve.identities import read_identity
from backstay.resolve.key_files import PASTED, STANDARD_INPUT, HeldKey, expand_home, replace_standard_input

_QUESTION = "Paste the key or recovery kit, or enter its path (hidden; Enter to cancel): "
_PAUSE_SECONDS = 0.3
"""A paste is considered complete when no input has arrived for this long."""
_LOCAL_MODES = 3
"""The index of `c_lflag` in the list returned by `termios.tcgetattr`."""


def ask_for_standard_input(options: Mapping[str, Any]) -> None:
    """Prompt for a key if --identity or --root-key reads from standard input and standard input is a terminal. The
    prompt disables echo so that the key is not displayed. Raise `Interrupted` if no key is entered.
    """
    identities = options.get("identity")
    kits = options.get("root_key")
    names = list(identities) if isinstance(identities, tuple) else []
    names += map(str, kits if isinstance(kits, tuple) else [kits])
    unread = {name for name in names if not isinstance(name, HeldKey)}
    if unread.isdisjoint(STANDARD_INPUT) or not sys.stdin.isatty():
        return
    if (key := _ask_for_key()) is None:
        raise errors.Interrupted("no key was provided")
    replace_standard_input(key)


def with_typed_key(problem: errors.BackstayError, options: Mapping[str, Any]) -> dict[str, Any] | None:
    """Prompt for a private key after a command failed because the key was missing or wrong. Return `options` with the
    key added so that the command can be retried, or None if the original error should be reported.

    Retrying is safe because commands detect a missing key before making any changes.
    """
    given = options.get("identity")
    if not isinstance(given, tuple) or options.get("yes") or not sys.stdin.isatty():
        return None
    is_mistyped = isinstance(problem, errors.IdentityInvalid) and bool(given) and isinstance(given[-1], HeldKey)
    if not is_mistyped and not isinstance(problem, errors.KeyUnavailable | errors.DecryptionFailed):
        return None
    click.echo(printable(problem.what), err=True)
    if (key := _ask_for_key()) is None:
        return None
    return {**options, "identity": (*(given[:-1] if is_mistyped else given), key)}


def _ask_for_key() -> HeldKey | None:
    while answer := _read_hidden().strip():
        if any(mark in answer.upper() for mark in (AGE_IDENTITY, SIGNING_KEY, "PRIVATE KEY-----")):
            return HeldKey.of(PASTED, answer)
        path = expand_home(answer.strip("'\""), os.environ)
        if os.path.exists(path):
            return HeldKey.of(path, read_identity(Path(path)))
        # Do not include the input in the message, because it may be part of a key.
        click.echo(
            f"The input is neither a private key nor the path of an existing file. Private keys start with {AGE_IDENTITY}.",
            err=True,
        )
    return None


def _read_hidden() -> str:
    """Read hidden input, including every line of a multi-line paste. Otherwise the shell would execute the unread lines
    and save them in its history.
    """
    terminal = sys.stdin.fileno()
    usual = termios.tcgetattr(terminal)
    hidden = list(usual)
    hidden[_LOCAL_MODES] &= ~termios.ECHO
    termios.tcsetattr(terminal, termios.TCSANOW, hidden)
    try:
        click.echo(_QUESTION, nl=False, err=True)
        answer = line = os.read(terminal, 4096)
        while line.startswith(b"#"):  # Key files start with comment lines, so keep reading.
            line = os.read(terminal, 4096)
            answer += line
        # Disable line buffering because the last pasted line may not end with a newline.
        hidden[_LOCAL_MODES] &= ~termios.ICANON
        termios.tcsetattr(terminal, termios.TCSANOW, hidden)
        while select.select([terminal], [], [], _PAUSE_SECONDS)[0] and (more := os.read(terminal, 4096)):
            answer += more
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, usual)
        click.echo(err=True)
    return answer.decode(errors="replace")
