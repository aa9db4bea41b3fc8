"""Whether the release of etcd on this host can read its data, which another release may have written."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.etcd_flags import Minor, minor_of
from backstay.doctor.facts import Facts
from backstay.doctor.start_facts import History
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

V2_CONTENT = findings.declare(
    "v2-content",
    Severity.ERROR,
    "etcd 3.6 does not start, because the data still has keys of the old v2 API (`disallowed custom content in v2store`).",
    "`sudo backstay recover --from DIR`, where DIR is the data directory, removes only the v2 keys; if you need "
    "these keys, first read them with etcd 3.5 and ETCDCTL_API=2",
)
V2_CONTENT_AHEAD = findings.declare(
    "v2-content-ahead",
    Severity.WARNING,
    "The data still has keys of the old v2 API. The present release of etcd starts with these keys, but etcd 3.6 does not.",
    "before the upgrade to etcd 3.6, delete the v2 keys (`ETCDCTL_API=2 etcdctl rm`), and wait until etcd has "
    'written its next raft snapshot (its log then says "saved snapshot")',
)
DATA_NEWER = findings.declare(
    "data-newer",
    Severity.ERROR,
    "etcd does not start, because a newer release of etcd has written its data.",
    "start the newer release again; or convert the data with `sudo backstay recover --from DIR`, where DIR is the data "
    "directory",
)
LOG_TOO_OLD = findings.declare(
    "log-too-old",
    Severity.ERROR,
    "etcd 3.7 does not start, because the write-ahead log has entries in the format of etcd 3.5 (`unmarshal should never "
    "fail`).",
    "run etcd 3.6 until it has written a raft snapshot, then start 3.7 again; or convert the data with `sudo backstay "
    "recover --from DIR`, where DIR is the data directory",
)
LEARNERS_KEPT = findings.declare(
    "learners-kept",
    Severity.ERROR,
    "etcd 3.6 and 3.7 do not start, because the data still lists several voting members as learners (`too many learner "
    "members`).",
    "start every member once with etcd 3.5.24 or a later 3.5 release, which corrects the list; then upgrade again",
)
MOST_LEARNERS = 1
"""etcd allows one learner unless --max-learners sets a higher limit."""


def examine(facts: Facts) -> Iterator[Finding]:
    """Report data that the release on this host refuses. If etcd runs, report data that the next release will refuse."""
    minor = minor_of(facts.start.release)
    if facts.installation is None or minor is None:
        return
    if facts.serves:
        if facts.start.history.v2_keys and minor < (3, 6):
            yield V2_CONTENT_AHEAD.at(f"{facts.data_dir}", f"v2 keys below {', '.join(facts.start.history.v2_keys)}")
        return
    yield from refused_by(minor, facts.start.history, f"{facts.data_dir}")


def refused_by(minor: Minor, history: History, where: str) -> Iterator[Finding]:
    """Findings for the parts of `history` that a release refuses."""
    name = f"etcd {minor[0]}.{minor[1]}"
    if history.v2_keys and minor == (3, 6):  # etcd 3.7 does not read v2 keys, so it starts
        yield V2_CONTENT.at(where, f"the data has v2 keys below {', '.join(history.v2_keys)}, and {name} refuses them")
    written = max((release for text in _versions(history) if (release := minor_of(text))), default=None)
    if written is not None and written > minor:
        yield DATA_NEWER.at(where, f"etcd {written[0]}.{written[1]} has written the data, and {name} cannot read it")
    if history.old_entry and minor >= (3, 7):
        yield LOG_TOO_OLD.at(
            where, f"log entry {history.old_entry} has the format of etcd 3.5, and {name} cannot read it"
        )
    if len(history.learners) > MOST_LEARNERS and minor >= (3, 6):
        yield LEARNERS_KEPT.at(
            where, f"the data lists the learners {', '.join(history.learners)}, and {name} allows only one"
        )


def _versions(history: History) -> tuple[str, str]:
    return history.storage_version, history.cluster_version


CHECK = Check("data-releases", "data that another release of etcd has written", examine)
