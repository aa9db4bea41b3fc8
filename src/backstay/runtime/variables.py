"""Reject environment variables whose values contain stray characters from the file or command that set them.

`docker run --env-file` keeps quotation marks, Windows adds a carriage return, and `echo KEY | base64` puts a line break
into a Kubernetes Secret. Such a value would otherwise select the wrong directory or cause an invalid signature error.
"""

import re
from collections.abc import Mapping

from backstay import errors

OWN_VARIABLE = "_FOR_"
"""The separator between a storage environment variable's name and the name of the repository to which it applies."""
_FREE_FORM_NAME = r"BACKSTAY_\w*(?:PASSWORD|PASSPHRASE|USER)"
_DOCUMENT = r"(?i)(?:SECRET|SIGNING)-KEY-|AGE-PLUGIN-|PRIVATE KEY|^\s*\{"
"""Matches a value that is the entire content of a key file. Such a value has its own parser, so it is not checked for
stray whitespace or quotes.
"""
_MISTAKES = (
    (r"^\ufeff", "begins with a byte-order mark"),
    (r"[\r\n]\Z", "ends with a line break"),
    (r"^\s|\s\Z", "has leading or trailing whitespace"),
    (r"""^(["']).*\1\Z""", "is enclosed in quotation marks"),
)


def require_plain_values(
    environment: Mapping[str, str], prefixes: tuple[str, ...], error: type[errors.BackstayError]
) -> None:
    """Raise `error` for the first malformed variable whose name has one of `prefixes`. The error never contains the value."""
    for name, value in environment.items():
        if name.startswith(prefixes) and (mistake := _mistake_in(name, value)):
            raise error(
                f"the value of {name} {mistake}",
                next_step=f"correct the value of {name}. Check for quotation marks, which `docker run --env-file` "
                "does not strip. Also check for a trailing newline, which `echo` adds unless you use -n",
            )


def _mistake_in(name: str, value: str) -> str:
    if name.startswith("BACKSTAY_") and value.startswith("~/") and not re.match(_FREE_FORM_NAME, name):
        return "begins with `~`, which is only expanded by a shell"
    mistake = next((text for pattern, text in _MISTAKES if re.search(pattern, value)), "")
    return "" if not mistake or re.match(_FREE_FORM_NAME, name) or re.search(_DOCUMENT, value) else mistake
