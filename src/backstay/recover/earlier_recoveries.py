"""Reads the history of earlier recoveries from this host's journals, which remain available even if the recovered data
is later lost.
"""

from dataclasses import dataclass
from pathlib import Path

from backstay.formats.recovery_record import RecoveryRecord, record_from_json
from backstay.history.fingerprint import Fingerprint
from backstay.host import Host
from backstay.host.discovery import Installation, discover
from backstay.host.manual import ManualHost
from backstay.recover import journal_lines
from backstay.recover.states import State, state_of


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierRecovery:
    """A past recovery that replaced etcd's data. backstay 0.3.0 and earlier did not record which sources a recovery considered."""

    record: RecoveryRecord
    is_recorded: bool = True
    is_rolled_back: bool = False
    joining: frozenset[str] = frozenset()
    """The names of the other hosts in the recovery plan, including lost hosts."""

    def has_made(self, state: Fingerprint) -> bool:
        """Check whether this is the most recent recovery in the history of the given etcd data, which `state` summarises."""
        if not self.is_recorded:
            return state.raised_to == self.record.raised_to and not state.recoveries
        return bool(state.recoveries) and state.recoveries[-1].member == self.record.member


def earlier_recoveries(host: Host, etcd: Installation | None) -> list[EarlierRecovery]:
    """Return the past recoveries that bootstrapped a cluster for `etcd`, or for any etcd on this host if `etcd` is
    None. Raises `FormatInvalid` if a journal cannot be parsed.
    """
    recoveries = []
    for path in journal_lines.paths(host.path(journal_lines.DIRECTORY)):
        lines = journal_lines.read(path)
        done = {line.get("step"): line.get("result") or {} for line in lines if line["kind"] == "done"}
        if "exchange" not in done or "revision_after" not in (plan := lines[0]["plan"]):
            continue
        if etcd is not None and not _is_of(etcd, Path(plan["data_directory"]), plan["client_url"], host):
            continue
        record = RecoveryRecord(member="", source_revision=plan["revision_before"], raised_to=plan["revision_after"])
        if recorded := done.get("restore", {}).get("record"):
            record = record_from_json(recorded)
        is_rolled_back = any(line["kind"] == "old-data-back" for line in lines)
        joining = frozenset(other["name"] for other in plan.get("others", ()))
        recoveries.append(
            EarlierRecovery(record=record, is_recorded=bool(recorded), is_rolled_back=is_rolled_back, joining=joining)
        )
    return recoveries


def given_up_directories(host: Host) -> set[Path]:
    """Return the old data directories that the operator agreed to discard when this host joined a cluster. The operator
    agrees by confirming the join with the member's name.

    Raises `FormatInvalid` if a journal cannot be parsed.
    """
    given_up = set[Path]()
    for path in journal_lines.paths(host.path(journal_lines.DIRECTORY)):
        lines = journal_lines.read(path)
        plan = journal_lines.plan_fields(lines)
        by_earlier_release = plan.get("may_lose_writes") and not plan.get("founder")
        if plan.get("gives_up_data", by_earlier_release) and state_of(lines) is State.FINISHED:
            given_up.update(Path(exchange["kept"]) for exchange in plan["exchanges"])
    return given_up


def expected_to_join(host: Host, etcd: Installation) -> frozenset[str]:
    """Return the hosts that were expected to join the cluster after the last recovery.

    The recovery took a backup before these hosts could join, so that backup does not list them as members. Callers use
    this result so that they do not conclude that the hosts have left the cluster.
    """
    kept = [earlier for earlier in earlier_recoveries(host, etcd) if not earlier.is_rolled_back]
    return kept[-1].joining if kept else frozenset()


def highest_revision(host: Host, etcd: Installation) -> int:
    """Return the highest revision at which a recovery has started a cluster, ignoring recoveries that were rolled back.
    Returns 0 if there is none.
    """
    return max(
        (earlier.record.raised_to for earlier in earlier_recoveries(host, etcd) if not earlier.is_rolled_back),
        default=0,
    )


def _is_of(etcd: Installation, directory: Path, endpoint: str, host: Host) -> bool:
    """Check whether a past recovery was performed on this etcd installation, based on the data directory and endpoint
    that the recovery recorded.

    A matching data directory is conclusive. The data may have been moved since, so the endpoint is normally used as a
    fallback. It counts only if no other etcd uses the recorded directory, because one container may have taken over
    another one's address.
    """
    if etcd.data_dir is not None and etcd.data_dir.resolve() == directory:
        return True
    if isinstance(host, ManualHost):
        return directory in host.former
    others = (other.data_dir for other in discover(host.root).others_than(etcd))
    return endpoint in etcd.client_urls and not any(other and other.resolve() == directory for other in others)
