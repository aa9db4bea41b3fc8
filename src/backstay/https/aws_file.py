"""Reads the key that `aws configure` has saved: in ~/.aws/credentials, or in the file AWS_SHARED_CREDENTIALS_FILE.

AWS_PROFILE names the section of the file; without it, the section is `[default]`.
"""

from __future__ import annotations

import configparser
from collections.abc import Mapping
from pathlib import Path

from backstay.https.signature_v4 import Credentials
from backstay.text.encoding import decode_leniently

CHOICES = ("AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE")
"""Variables with which a user chooses a key in a file."""


def saved_key(environment: Mapping[str, str]) -> Credentials | None:
    """The saved key; None without a file, or if the section has no key. Raises `ValueError` for a file that cannot be read."""
    named, home = environment.get(CHOICES[0], ""), environment.get("HOME", "")
    if not named and not home:
        return None
    path = Path(named).expanduser() if named else Path(home) / ".aws" / "credentials"
    if not named and not path.exists():
        return None
    section = environment.get(CHOICES[1]) or "default"
    parser = configparser.RawConfigParser(strict=False)
    try:
        parser.read_file(decode_leniently(path.read_bytes()).splitlines())
    except OSError as problem:
        raise ValueError(f"{path} cannot be read: {type(problem).__name__}") from None
    except configparser.MissingSectionHeaderError:
        raise ValueError(f"{path} has no line [{section}] above its keys") from None
    except configparser.Error:
        raise ValueError(f"{path} has a line that is neither [NAME] nor NAME = VALUE") from None
    if not parser.has_section(section):
        raise ValueError(f"{path} has no section [{section}]; it has: {', '.join(parser.sections()) or 'none'}")
    found = parser[section]
    key, secret = found.get("aws_access_key_id", ""), found.get("aws_secret_access_key", "")
    return Credentials(key, secret, found.get("aws_session_token", "")) if key and secret else None
