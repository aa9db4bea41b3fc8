"""Reads environment variables as people write them into files.

Docker keeps the quotes of an --env-file, Windows adds a carriage return, and only a shell replaces `~`. This
module removes the quotes and the carriage return, and replaces `~` by the home directory. Secrets and keys of etcd do not
change.
"""

from collections.abc import Mapping

_PREFIXES = ("BACKSTAY_", "ETCDCTL_", "AWS_", "AZURE_", "GOOGLE_")
_EXACT = ("PASSWORD", "PASSPHRASE", "_USER", "TOKEN", "WATCH")
"""A variable with one of these words in its name has a secret or a key of etcd, and is not changed."""
_QUOTES = ('"', "'")


def tidy(environment: Mapping[str, str]) -> Mapping[str, str]:
    """The variables, without characters that do not belong to their values."""
    found = {name: text for name, text in environment.items() if name.startswith(_PREFIXES)}
    changed = {
        name: better
        for name, text in found.items()
        if not any(marker in name for marker in _EXACT)
        and (better := _plain(text, environment.get("HOME", ""))) != text
    }
    return {**environment, **changed} if changed else environment


def _plain(text: str, home: str) -> str:
    text = text.strip()
    if len(text) > 1 and text[0] == text[-1] and text[0] in _QUOTES:
        text = text[1:-1]
    return f"{home}{text[1:]}" if home and text.startswith("~/") else text
