"""Checks the 3-2-1 rule: three copies of the data, on two storage systems, one of them at another site.

The cluster's own data counts as the first copy. The rule also asks for a copy in an object store, and for a plain copy that
is readable without backstay, so that nobody depends on one format. `config.objectives` checks the configured places, and
`agent` checks the places that hold a good backup now.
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
    """The place of one copy. `system` is the unit that fails as a whole; `site` is empty if it is not configured."""

    system: str
    site: str
    object_store: bool
    plain: bool


def missing(site: str, copies: Sequence[CopyStorage]) -> tuple[str, ...]:
    """The requirements that `copies` do not meet, for a cluster at `site`."""
    wanted = {
        SECOND_COPY: len(copies) > 1,
        OTHER_SYSTEM: len({copy.system for copy in copies}) > 1,
        OTHER_SITE: bool(site) and any(copy.site not in ("", site) for copy in copies),
        OBJECT_STORE: any(copy.object_store for copy in copies),
        PLAIN_COPY: any(copy.plain for copy in copies),
    }
    return tuple(what for what, there in wanted.items() if not there)


def describe_missing(requirements: Sequence[str]) -> str:
    """Turn a non-empty result of `missing` into a recommendation."""
    return f"for better redundancy, also keep {enumerated(_RECOMMENDATIONS[each] for each in requirements)}"
