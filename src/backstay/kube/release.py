"""A release of Kubernetes, which decides how objects are printed: each release has its own set of fields.

    1.34, v1.34.4, 1.34.4+k3s1 -> Release(1, 34)

Only the minor release matters: patch releases neither add fields nor change how they are printed.
"""

import re
from typing import NamedTuple

from backstay import errors

_TEXT = re.compile(r"v?(\d{1,3})\.(\d{1,4})(?:[.+-].*)?", re.ASCII)


class Release(NamedTuple):
    """A minor release; releases can be compared."""

    major: int
    minor: int

    @classmethod
    def parse(cls, text: str) -> Release:
        """The release in `text`, as users and `gitVersion` write it. Raises `Usage`."""
        found = _TEXT.fullmatch(text.strip())
        if found is None:
            raise errors.Usage(
                f"{text!r} is not a valid Kubernetes version", next_step="specify a version such as 1.34 or v1.34.4"
            )
        return cls(int(found[1]), int(found[2]))

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"


OLDEST = Release(1, 17)
"""The oldest release in the table of fields."""
SHELL_BUILD = "+backstay"
"""The end of the `gitVersion` by which the API of `kube shell` differs from a cluster."""
