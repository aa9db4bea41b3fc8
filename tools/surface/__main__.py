"""`python -m tools.surface [--write]`: see the package."""

import sys

from tools.surface import released
from tools.surface.today import surface


def main(arguments: list[str]) -> int:
    """Say what is broken, or write what is new; returns the exit status."""
    promised = released.read()
    today = surface(promised)
    problems = list(released.broken(promised, today))
    for problem in problems:
        print(problem)
    if not problems and "--write" in arguments:
        released.FILE.write_text(released.written(today))
        print(f"wrote {released.FILE.name}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
