"""Removes secrets from the lines of the diagnostic log.

No caller logs a secret or a value on purpose. But errors quote addresses and the answers of other programs, so every line passes
`redact`. It removes the secrets that this process has read, and everything that has the form of a secret.
"""

import re
from collections.abc import Mapping
from urllib.parse import quote

MASK = "***"

_SHORTEST_SECRET = 4
"""A shorter text is part of many words, and the masks in those words would reveal it."""
_SECRET_NAME = (
    r"password|passwd|passphrase|secret|token|signature|credential|(?:access|account|signing|api|sas)[_-]?key"
)
_SECRET_VARIABLE = rf"(?i){_SECRET_NAME}|connection_string"
_PATH_VARIABLE = r"(?i)_(?:file|dir|directory|path|uri|credentials)$"
_IN_URL = r"""[^\s`'"<>()]"""
_PATTERNS = (
    (r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|$)", MASK),
    (r"(?:AGE-SECRET-KEY|AGE-PLUGIN|BACKSTAY-SIGNING-KEY)-[\w-]+", MASK),
    (r"\beyJ[\w-]+\.[\w-]+\.[\w-]*", MASK),  # a JWT
    (r"\b(Bearer|Basic) [\w.~+/=-]{8,}", rf"\1 {MASK}"),
    (r"://\S*@", f"://{MASK}@"),
    (rf"(://{_IN_URL}*?\?){_IN_URL}+", rf"\1{MASK}"),
    (rf"""(?i)((?:{_SECRET_NAME})\w*(?:=|["']: *))(?:"[^"]*"|'[^']*'|[^\s`]+)""", rf"\1{MASK}"),
)
_URL_PATH = rf"(https?://[^\s/,]+/){_IN_URL}+"
"""The path of a webhook is its password."""
_VALUES = r"""(?i)(\b(?:Value:|value:\s?|ETCD_\w+=))(?:\\?"(?:[^"\\]|\\.)*"?|[^\s,]+)"""
"""The kubelet quotes the variables of a container, and etcd its own and the value of a request."""

_secrets: set[str] = set()


def register_secret(*secrets: str | None) -> None:
    """Keep these texts out of the log from now on. Call it where a password, a token or a key is read."""
    for secret in secrets:
        if secret and len(secret) >= _SHORTEST_SECRET:
            _secrets.add(secret)
            _secrets.add(quote(secret, safe="", errors="surrogateescape"))


def register_variables(environment: Mapping[str, str]) -> None:
    """Register the value of each variable whose name says that it is a secret."""
    for name, value in environment.items():
        if re.search(_SECRET_VARIABLE, name) and not re.search(_PATH_VARIABLE, name):
            register_secret(value.strip())


def redact(text: str) -> str:
    """`text` with a mask in place of each secret."""
    return re.sub(_URL_PATH, rf"\1{MASK}", _without_secrets(text))


def without_credentials(text: str) -> str:
    """Mask private keys and the passwords of URLs in a message that quotes input, where they were typed in the wrong place."""
    text = re.sub(r"(://[^\s/:@]*:)[^\s/@]+@", rf"\1{MASK}@", text)
    return re.sub(r"(?i)((?:AGE-SECRET|BACKSTAY-SIGNING)-KEY-)[\w-]{16,}", rf"\1{MASK}", text)


def redact_quote(text: str) -> str:
    """The same for the words of etcd or Kubernetes. Their addresses keep their paths."""
    return _without_secrets(re.sub(_VALUES, rf"\1{MASK}", text))


def _without_secrets(text: str) -> str:
    for secret in sorted(_secrets.copy(), key=len, reverse=True):
        text = text.replace(secret, MASK)
    for pattern, replacement in _PATTERNS:
        text = re.sub(pattern, replacement, text)
    return text
