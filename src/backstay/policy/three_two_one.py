"""Checks the 3-2-1 backup rule: three copies of the data, on two storage systems, with one copy off site.

The cluster's live data counts as one of the three. The check also requires a copy in object storage, and a plain
snapshot that is readable without backstay so that recovery does not depend on a single format. `config.objectives`
checks the configured destinations, and `agent` checks the destinations that are currently up to date.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from backstay.text.plural import enumerated

SECOND_COPY = "a second copy"
OTHER_SYSTEM = "a copy on another storage system"
OTHER_SITE = "a copy at another site"
OBJECT_STORE = "a copy in an object store"
PLAIN_COPY = "a plain copy, readable without backstay"
_RECOMMENDATIONS = {
    SECOND_COPY: "a second copy",
    OTHER_SYSTEM: "a copy on a separate storage system",
    OTHER_SITE: "an off-site copy",
    OBJECT_STORE: "a copy in object storage",
    PLAIN_COPY: "a plain etcd snapshot (restorable without backstay)",
}


@dataclass(frozen=True, slots=True)
class CopyStorage:
    """The storage location of a backup destination. `system` identifies its failure domain, and `site` is empty if it
    is not configured.
    """

    system: str
    site: str
    object_store: bool
    plain: bool


def missing(site: str, copies: Sequence[CopyStorage]) -> tuple[str, ...]:
    """Return the 3-2-1 requirements that the destinations in `copies` do not meet for a cluster at `site`."""
    wanted = {
        SECOND_COPY: len(copies) > 1,
        OTHER_SYSTEM: len({copy.system for copy in copies}) > 1,
        OTHER_SITE: bool(site) and any(copy.site not in ("", site) for copy in copies),
        OBJECT_STORE: any(copy.object_store for copy in copies),
        PLAIN_COPY: any(copy.plain for copy in copies),
    }
    return tuple(what for what, there in wanted.items() if not there)


def describe_missing(requirements: Sequence[str]) -> str:
    """Format a non-empty list of unmet 3-2-1 requirements as a recommendation."""
    return f"for better redundancy, also keep {enumerated(_RECOMMENDATIONS[each] for each in requirements)}"
