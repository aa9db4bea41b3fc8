"""The size that doctor promises for its screen."""

import re

COLUMNS = 80
_UNBROKEN = re.compile(r"NEXT: .*| +\(?`[^`]+`\S*|.{7}\S+")


def excess_of(screen: str, *, members: int) -> str:
    """By what a screen is too large; "" if it fits. A command or a path is never broken, so its line may be wider."""
    lines = screen.rstrip().splitlines()
    if len(lines) > (30 if members == 1 else 40):
        return f"{len(lines)} lines"
    widest = max((len(line) for line in lines if not _UNBROKEN.fullmatch(line)), default=0)
    return f"{widest} columns" if widest > COLUMNS else ""
