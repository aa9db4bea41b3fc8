"""Builds the JSON and YAML output of `backstay status`."""

from backstay.backups.agent.destination import Verified
from backstay.backups.agent.etcd_health import EtcdHealth
from backstay.backups.agent.problems import Problem
from backstay.backups.agent.status import ClusterStatus
from backstay.backups.agent.status_facts import CopyStatus
from backstay.cli.output.deletions import summary_plain
from backstay.cli.output.findings import findings_plain
from backstay.repository.notes.silence import Silence
lazy from backstay.cli.output.backups import time_plain
lazy from backstay.cli.output.json_yaml import Plain


def as_plain(cluster: ClusterStatus) -> dict[str, Plain]:
    """Convert a cluster's status to plain data for JSON and YAML output. The field names are stable."""
    promise = cluster.promised
    rebuilt = cluster.rebuilt
    lost = cluster.lost_now
    return {
        "cluster": cluster.cluster,
        **({"config": cluster.config} if cluster.config else {}),
        "retired": None if cluster.retired is None else time_plain(cluster.retired.time),
        "now": time_plain(cluster.now),
        "changes": {
            "until": None if cluster.archived is None else time_plain(cluster.archived),
            "paused": {name: report.paused for name, report in cluster.kept_changes.items() if report.paused},
        },
        "rpo": {
            "promised_seconds": None if cluster.rpo is None else cluster.rpo.total_seconds(),
            "now_seconds": None if lost is None else round(lost.total_seconds(), 3),
        },
        "rto": {
            "promised_seconds": None if promise is None else promise.rto.total_seconds(),
            "measured_seconds": None if rebuilt is None else rebuilt.seconds,
            "measured_by": verified_plain(rebuilt),
        },
        "last_point": None if cluster.newest is None else time_plain(cluster.newest),
        "next_run": None if cluster.next_start is None else time_plain(cluster.next_start),
        "running": cluster.is_running,
        "missing": list(cluster.missing),
        "copies": [_copy_plain(copy) for copy in cluster.copies],
        "findings": findings_plain(cluster.findings),
        "etcd": None if cluster.etcd is None else _etcd_plain(cluster.etcd),
        "deletions": summary_plain(cluster.deletions),
        "defragmentation": cluster.defragmentation or None,
        "silence": silence_plain(cluster.silence) if cluster.silence and cluster.is_silenced else None,
        "has_alert": cluster.has_alert,
        "undelivered_alerts": [
            {"receiver": one.receiver, "time": time_plain(one.time), "why": one.why} for one in cluster.undelivered
        ],
        "exit_status": int(cluster.exit_status),
    }


def silence_plain(silence: Silence) -> dict[str, Plain]:
    """Convert an alert silence to plain data for JSON and YAML output."""
    return {
        "since": time_plain(silence.time),
        "until": time_plain(silence.until),
        "reason": silence.reason,
        "user": silence.user,
        "host": silence.host,
    }


def verified_plain(verified: Verified | None) -> dict[str, Plain] | None:
    """Return the backup ID, level, time, software and duration of a verification for JSON and YAML output."""
    if verified is None:
        return None
    return {
        "point": verified.point,
        "level": verified.level,
        "time": time_plain(verified.time),
        "engine": verified.engine,
        "seconds": verified.seconds,
    }


def _etcd_plain(health: EtcdHealth) -> dict[str, Plain]:
    return {
        "checked": time_plain(health.checked),
        "problems": list(map(_problem_plain, health.problems)),
        "pending": list(map(_problem_plain, health.pending)),
    }


def _problem_plain(problem: Problem) -> Plain:
    return {"code": problem.code, "evidence": problem.evidence, "remedy": str(problem.remedy)}


def _copy_plain(copy: CopyStatus) -> dict[str, Plain]:
    state = copy.state
    result: dict[str, Plain] = {
        "name": copy.name,
        "form": copy.form,
        "location": copy.location,
        "site": copy.place.site,
        "system": copy.place.system,
        "object_store": copy.place.object_store,
        "assessment": None if state is None else {**state.assessment.as_json()},
        "elsewhere": copy.is_elsewhere,
        "problem": None if copy.failure is None else {"code": copy.failure.kind.code, "what": str(copy.failure)},
        "runs": [
            {
                "started": time_plain(run.started),
                "ended": time_plain(run.ended),
                "good": run.good,
                "problem": run.problem or None,
            }
            for run in copy.runs
        ],
    }
    if state is None:
        return result
    return {
        **result,
        "point": state.point or None,
        "newest": None if state.newest is None else time_plain(state.newest),
        "verified": verified_plain(state.verified),
        "rebuilt": verified_plain(state.rebuilt),
        "points": state.points,
        "points_disputed": state.disputed,
        "archived": None if state.archived is None else time_plain(state.archived),
        "key_used": None if state.key_used is None else time_plain(state.key_used),
        "encrypted_with": list(state.store_keys),
    }
