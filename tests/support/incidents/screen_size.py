"""Checks that the output of `doctor` stays within its size limits."""

import re

COLUMNS = 80
_UNBROKEN = re.compile(r"NEXT: .*| +\(?`[^`]+`\S*|.{7}\S+")


def excess_of(screen: str, *, members: int) -> str:
    """Describe how `screen` exceeds the size limits, or return "" if it fits. Lines that consist of a single command or
    path may be wider, because these are not wrapped.
    """
    lines = screen.rstrip().splitlines()
    if len(lines) > (30 if members == 1 else 40):
        return f"{len(lines)} lines"
    widest = max((len(line) for line in lines if not _UNBROKEN.fullmatch(line)), default=0)
    return f"{widest} columns" if widest > COLUMNS else ""
