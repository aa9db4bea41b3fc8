"""`python -m tools.cluster [KIND ...]` builds the disks of `make test-cluster` that the cache lacks."""

import sys

from tools.cluster.disks import KINDS, Disks
from tools.cluster.guest import GuestFailed, KernelPanic
from tools.cluster.hypervisor import hypervisor
from tools.image.root import ImageFailed
from tools.peers.sources import Unavailable


def main(kinds: list[str]) -> int:
    """Build; returns the exit status."""
    if set(kinds) - set(KINDS):
        sys.stderr.write(f"cluster: the kinds of disks are {', '.join(KINDS)}\n")
        return 2
    disks = Disks(hypervisor())
    try:
        for kind in kinds or KINDS:
            try:
                disks.with_backstay(kind)
            except KernelPanic:
                sys.stdout.write("cluster: the kernel of a guest has crashed; trying once more\n")
                disks.with_backstay(kind)
    except (Unavailable, ImageFailed, GuestFailed, OSError) as problem:
        sys.stderr.write(f"cluster: {problem}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
