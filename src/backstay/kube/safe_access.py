"""Reads parts of objects that anyone may have written: a part of the wrong type counts as missing."""

import re
from typing import Any

from backstay.kube.values import JsonObject

_MADE_TOKEN = re.compile(r"(.+)-token-[bcdfghjklmnpqrstvwxz0-9]{5}", re.DOTALL)
"""The server appends random letters without vowels: `default-token-x7k2p` matches, `vault-token-store` does not."""


def mapping(value: Any, *path: str) -> JsonObject:
    """The object at `path`; empty if there is none."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def text(value: Any, *path: str) -> str:
    """The string at `path`; empty if there is none."""
    found = mapping(value, *path[:-1]).get(path[-1]) if path else value
    return found if isinstance(found, str) else ""


def mappings(value: Any, *path: str) -> list[JsonObject]:
    """The objects in the list at `path`, in order."""
    found = mapping(value, *path[:-1]).get(path[-1])
    return [element for element in found if isinstance(element, dict)] if isinstance(found, list) else []


def is_true(value: Any, *path: str) -> bool:
    """Whether the value at `path` is `true`."""
    return mapping(value, *path[:-1]).get(path[-1]) is True


def has_condition(value: JsonObject, *types: str) -> bool:
    """Whether one of the conditions `types` is true."""
    return any(
        text(condition, "type") in types and text(condition, "status") == "True"
        for condition in mappings(value, "status", "conditions")
    )


def group_of(api_version: str) -> str:
    """The group of an apiVersion; empty for the core group."""
    return api_version.rpartition("/")[0]


def is_made_token(name: str, account: str) -> bool:
    """Whether `name` has the form that the server gives to a token of the ServiceAccount `account`."""
    found = _MADE_TOKEN.fullmatch(name)
    return found is not None and found[1] == account
