"""Refuses a function of the product whose cyclomatic complexity, as radon counts it, is above `HIGHEST`.

Unlike ruff, radon also counts the branches inside expressions. The older functions above the limit are listed in `EXCEPTIONS`.
That list only shrinks: an entry whose function is gone, or has become simple enough, must be deleted.
"""

import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

from radon.complexity import cc_visit
from radon.visitors import Function

ROOT = Path(__file__).resolve().parent.parent
EXCEPTIONS = Path(__file__).with_name("complex_functions.txt")
HIGHEST = 20


def complex_functions(source: str) -> Iterator[tuple[str, int]]:
    """The name and the complexity of each function in `source` that is above the limit."""
    waiting = [("", block) for block in cc_visit(source) if isinstance(block, Function)]
    while waiting:
        outer, function = waiting.pop()
        name = outer + function.fullname
        waiting += [(f"{name}.", inner) for inner in function.closures]
        if function.complexity > HIGHEST:
            yield name, function.complexity


def breaches(found: Mapping[str, int], excepted: set[str]) -> list[str]:
    """A sentence for each function that is too complex, and for each exception that is no longer needed."""
    new = [
        f"{name} has the complexity {count}; unfold it into named steps, to at most {HIGHEST}"
        for name, count in sorted(found.items())
        if name not in excepted
    ]
    return new + [f"delete {name} from {EXCEPTIONS.name}" for name in sorted(excepted - found.keys())]


def main() -> int:
    """Check the product, and print what was found."""
    found = {}
    for path in (ROOT / "src/backstay").rglob("*.py"):
        for name, count in complex_functions(path.read_text()):
            found[f"{path.relative_to(ROOT)}:{name}"] = count
    sentences = breaches(found, set(EXCEPTIONS.read_text().split()))
    for sentence in sentences:
        print(sentence)
    return 1 if sentences else 0


if __name__ == "__main__":
    sys.exit(main())
