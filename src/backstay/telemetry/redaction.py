"""Redacts secrets from the diagnostic log.

Callers do not intentionally log secrets or etcd values, but error messages can include URLs and output from other
programs, so every line is passed through `redact`. It masks the secrets that this process has read and any text that
looks like a secret.
"""

import re
from collections.abc import Mapping
from urllib.parse import quote

MASK = "***"

_SHORTEST_SECRET = 4
"""The minimum length of a secret to redact. Shorter strings occur in many ordinary words, and masking them there would
reveal the secret.
"""
_SECRET_NAME = (
    r"password|passwd|passphrase|secret|token|signature|credential|(?:access|account|signing|api|sas)[_-]?key"
)
_SECRET_VARIABLE = rf"(?i){_SECRET_NAME}|connection_string"
_PATH_VARIABLE = r"(?i)_(?:file|dir|directory|path|uri|credentials)$"
_IN_URL = r"""[^\s`'"<>()]"""
_PATTERNS = (
    (r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|$)", MASK),
    (r"(?:AGE-SECRET-KEY|AGE-PLUGIN|BACKSTAY-SIGNING-KEY)-[\w-]+", MASK),
    (r"\beyJ[\w-]+\.[\w-]+\.[\w-]*", MASK),  # Matches a JWT.
    (r"\b(Bearer|Basic) [\w.~+/=-]{8,}", rf"\1 {MASK}"),
    (r"://\S*@", f"://{MASK}@"),
    (rf"(://{_IN_URL}*?\?){_IN_URL}+", rf"\1{MASK}"),
    (rf"""(?i)((?:{_SECRET_NAME})\w*(?:=|["']: *))(?:"[^"]*"|'[^']*'|[^\s`]+)""", rf"\1{MASK}"),
)
_URL_PATH = rf"(https?://[^\s/,]+/){_IN_URL}+"
"""Matches the path of a URL, which is redacted because a webhook's path acts as its password."""
_VALUES = r"""(?i)(\b(?:Value:|value:\s?|ETCD_\w+=))(?:\\?"(?:[^"\\]|\\.)*"?|[^\s,]+)"""
"""Matches values that other programs quote in their error messages. The kubelet quotes the environment variables of
containers, and etcd quotes its own environment variables and the values in requests.
"""

_secrets: set[str] = set()


def register_secret(*secrets: str | None) -> None:
    """Redact the given strings from all future log output, except strings shorter than `_SHORTEST_SECRET`. Call this
    wherever a password, token or key is read.
    """
    for secret in secrets:
        if secret and len(secret) >= _SHORTEST_SECRET:
            _secrets.add(secret)
            _secrets.add(quote(secret, safe="", errors="surrogateescape"))


def register_variables(environment: Mapping[str, str]) -> None:
    """Register the values of environment variables whose names indicate that they contain secrets."""
    for name, value in environment.items():
        if re.search(_SECRET_VARIABLE, name) and not re.search(_PATH_VARIABLE, name):
            register_secret(value.strip())


def redact(text: str) -> str:
    """Return `text` with each secret replaced by a mask."""
    return re.sub(_URL_PATH, rf"\1{MASK}", _without_secrets(text))


def without_credentials(text: str) -> str:
    """Mask age secret keys, backstay signing keys and URL passwords in a message that echoes user input, in case the
    user entered a secret in the wrong place.
    """
    text = re.sub(r"(://[^\s/:@]*:)[^\s/@]+@", rf"\1{MASK}@", text)
    return re.sub(r"(?i)((?:AGE-SECRET|BACKSTAY-SIGNING)-KEY-)[\w-]{16,}", rf"\1{MASK}", text)


def redact_quote(text: str) -> str:
    """Redact secrets and values from a message produced by etcd or Kubernetes. Unlike `redact`, this preserves URL paths."""
    return _without_secrets(re.sub(_VALUES, rf"\1{MASK}", text))


def _without_secrets(text: str) -> str:
    for secret in sorted(_secrets.copy(), key=len, reverse=True):
        text = text.replace(secret, MASK)
    for pattern, replacement in _PATTERNS:
        text = re.sub(pattern, replacement, text)
    return text
