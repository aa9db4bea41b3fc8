"""A replacement for etcdutl when it is not installed. It forwards snapshot commands to backstay, which accepts the same
arguments and prints the same output.
"""

import os
import sys

_KNOWN = ("snapshot", "hashkv", "version")


def main(arguments: list[str]) -> int:
    """Replace this process with the equivalent `backstay` command."""
    words = [argument for argument in arguments if not argument.startswith("-")]
    if not words or words[0] not in _KNOWN:
        sys.stdout.write(
            "etcdutl is not installed, so the lab simulates it. Supported commands: snapshot status|restore, hashkv, "
            "version.\n"
        )
        return 0 if not words else 1
    os.execv(sys.executable, [sys.executable, "-P", "-m", "backstay", *arguments])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
