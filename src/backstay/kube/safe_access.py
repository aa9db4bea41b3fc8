"""Safe accessors for untrusted JSON objects. A value of the wrong type is treated as missing."""

import re
from typing import Any

from backstay.kube.values import JsonObject

_MADE_TOKEN = re.compile(r"(.+)-token-[bcdfghjklmnpqrstvwxz0-9]{5}", re.DOTALL)
"""The name pattern of generated service account tokens, whose random suffix has no vowels. `default-token-x7k2p`
matches, but `vault-token-store` does not.
"""


def mapping(value: Any, *path: str) -> JsonObject:
    """Return the mapping at `path`, or an empty mapping if there is none."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def text(value: Any, *path: str) -> str:
    """Return the string at `path`, or an empty string if there is none."""
    found = mapping(value, *path[:-1]).get(path[-1]) if path else value
    return found if isinstance(found, str) else ""


def mappings(value: Any, *path: str) -> list[JsonObject]:
    """Return the mappings in the list at `path`, skipping elements of other types."""
    found = mapping(value, *path[:-1]).get(path[-1])
    return [element for element in found if isinstance(element, dict)] if isinstance(found, list) else []


def is_true(value: Any, *path: str) -> bool:
    """Check whether the value at `path` is the boolean `true`."""
    return mapping(value, *path[:-1]).get(path[-1]) is True


def has_condition(value: JsonObject, *types: str) -> bool:
    """Check whether the object has a status condition of one of the given `types` that is `True`."""
    return any(
        text(condition, "type") in types and text(condition, "status") == "True"
        for condition in mappings(value, "status", "conditions")
    )


def group_of(api_version: str) -> str:
    """Return the API group of an `apiVersion`, or an empty string for the core group."""
    return api_version.rpartition("/")[0]


def is_made_token(name: str, account: str) -> bool:
    """Check whether `name` looks like an automatically generated token Secret of the ServiceAccount `account`."""
    found = _MADE_TOKEN.fullmatch(name)
    return found is not None and found[1] == account
