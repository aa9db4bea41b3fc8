"""The class of each declared error, such as `BlobExists`, made on first use. `classes.pyi` declares them for type checkers."""

from __future__ import annotations

import functools

from backstay.errors.kinds import BackstayError, catalogue, class_of


@functools.cache
def __getattr__(name: str) -> type[BackstayError]:
    code = "".join(f"-{letter.lower()}" if letter.isupper() else letter for letter in name).removeprefix("-")
    kind = catalogue().get(code)
    if kind is None or kind.class_name != name:
        raise AttributeError(f"module 'backstay.errors' has no attribute {name!r}")
    return class_of(kind)
