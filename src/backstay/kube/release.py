"""Kubernetes release numbers. The release determines which fields an object has and how it is printed.

    1.34, v1.34.4, 1.34.4+k3s1 -> Release(1, 34)

The patch version is ignored because patch releases do not add fields or change how they are printed.
"""

import re
from typing import NamedTuple

from backstay import errors

_TEXT = re.compile(r"v?(\d{1,3})\.(\d{1,4})(?:[.+-].*)?", re.ASCII)


class Release(NamedTuple):
    """A Kubernetes minor release, ordered by version number."""

    major: int
    minor: int

    @classmethod
    def parse(cls, text: str) -> Release:
        """Parse a Kubernetes version such as `1.34` or `v1.34.4`, or raise `Usage` if it is invalid."""
        found = _TEXT.fullmatch(text.strip())
        if found is None:
            raise errors.Usage(
                f"{text!r} is not a valid Kubernetes version", next_step="specify a version such as 1.34 or v1.34.4"
            )
        return cls(int(found[1]), int(found[2]))

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"


OLDEST = Release(1, 17)
"""The oldest Kubernetes release in the bundled field table."""
SHELL_BUILD = "+backstay"
"""The `gitVersion` suffix that distinguishes the `kube shell` API from a real cluster."""
