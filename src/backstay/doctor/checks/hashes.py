"""HashKV of the members at one revision: do they hold the same data?"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from backstay.doctor.check import CHECK_NOT_RUN, Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

HASHES_DIFFER = findings.declare(
    "hashes-differ",
    Severity.ERROR,
    "The members hold different data: at the same revision, their hashes (HashKV) differ.",
    "do not compact, defragment or restart etcd; save a snapshot of every member; then remove the member whose hash "
    "differs from the others, and add it again with an empty data directory",
)

_COMPARE = "compare the hashes of the members with `backstay ctl endpoint hashkv --cluster`"


def examine(facts: Facts) -> Iterator[Finding]:
    """Compare only hashes of the same revision and the same compact revision."""
    live = facts.live
    if live is None:
        return
    if live.hash_problem:
        yield CHECK_NOT_RUN.at("HashKV", live.hash_problem, remedy=_COMPARE)
    groups: dict[tuple[int, int], dict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
    for endpoint, hashed in live.hashes.items():
        groups[hashed.revision, hashed.compact_revision][hashed.hash].append(endpoint)
    for (revision, _), hashes in groups.items():
        if len(hashes) > 1:
            evidence = "; ".join(f"hash {value} from {', '.join(endpoints)}" for value, endpoints in hashes.items())
            yield HASHES_DIFFER.at(f"revision {revision}", evidence)


CHECK = Check("hashes", "HashKV between members", examine)
