"""The reports for a completed recovery and for a rollback. The JSON output has the same fields.

The durations of the recovery and its steps are measured, not estimated.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from backstay.backups.restore.server_check import ServerAnswer
from backstay.errors.suggest import ROUTINE, advice, fragment, suggest
from backstay.host.control_plane import API_SERVER, ETCD, Supervisor
from backstay.recover.bootstrap import steps
from backstay.recover.bootstrap.lost_changes import Loss, find_loss, nothing, unknown
from backstay.recover.bootstrap.plan import RecoverPlan, staging_beside
from backstay.recover.host.plan import PkiAction
from backstay.recover.sources.candidate import Kind, unpacking_for
from backstay.recover.sources.rows import SourceRow
from backstay.recover.step_context import Work
from backstay.runtime import file_status
from backstay.snapshot.opened import Unpacking


@dataclass(frozen=True, slots=True)
class RecoverReport:
    """The report on a recovered control plane.

    * `seconds_to_ready`: the time from the start of the recovery until it was ready, which is normally when `/readyz`
      succeeded
    * `proof`: how the restored data was verified. It is `quarantine` if an isolated etcd verified a copy of the data
      before it was used, and `offline` otherwise
    * `proven_by`: the name and version of that isolated etcd
    * `next_hosts`: the hosts that must still join the new cluster, each by running `next_command`
    * `lost_nothing`: true only if every acknowledged write is known to have been restored
    * `lost_revisions`, `lost_seconds`: the plan's estimates of the data loss, or None if unknown. They are used if the
      lost keys (`loss`) could not be determined individually
    """

    id: str
    snapshot: str
    cluster_name: str
    seconds_to_ready: float
    seconds: Mapping[str, float]
    revision_before: int
    revision_after: int
    keys: int
    resources: Mapping[str, int]
    proof: str
    comparisons: tuple[ServerAnswer, ...]
    notes: tuple[str, ...]
    loss: Loss
    kept: tuple[str, ...]
    reminders: tuple[str, ...]
    journal: str
    next_hosts: tuple[str, ...] = ()
    next_command: str = ""
    proven_by: str = ""
    lost_nothing: bool = False
    lost_revisions: int | None = None
    lost_seconds: int | None = None
    backups: tuple[str, ...] = ()
    """The backups taken of the recovered cluster, in the form REPO@BACKUP."""
    problem: str = ""
    """The problem that the health assessment found after the recovery, if any."""
    source: SourceRow | None = None
    data_directory: str = ""
    why_incomplete: str = ""
    """The reason why the recovery source may be missing writes. Set only if the source includes a member's WAL."""
    start_command: str = ""
    """The command that starts etcd. Set only if etcd is started manually and is therefore not running yet."""
    routine_notes: tuple[str, ...] = ()
    """The entries of `notes` that do not require any action."""
    pki: PkiAction = PkiAction.NONE
    omissions: tuple[str, ...] = ()
    """Notices about the parts of the backed-up control plane that were not restored, and about any address that the
    operator must redirect.
    """


@dataclass(frozen=True, slots=True)
class RollbackReport:
    """The report for a completed rollback. `restored` lists the directories that contain the old data again, and `kept`
    lists the directories that preserve the recovery's data.

    `notes` describes any remaining actions for the operator.
    """

    id: str
    restored: tuple[str, ...]
    kept: tuple[str, ...]
    started: tuple[str, ...]
    journal: str
    notes: tuple[str, ...] = ()
    answers: bool = False
    """Whether etcd and any API server were seen to respond after the rollback."""
    start_command: str = ""


def reminders_after_loss(*, is_of_kubernetes: bool, is_k0s: bool = False) -> tuple[str, ...]:
    """Return reminders to restart clients after a recovery that lost data. Restarts are unnecessary if no data was
    lost, because client caches are still valid and watches resume automatically.
    """
    if not is_of_kubernetes and not is_k0s:
        return ("restart the clients of this etcd, because they may have cached data that no longer exists",)
    nodes = f"restart the kubelet on every node: `{suggest(ROUTINE, 'sudo systemctl restart kubelet')}`"
    if is_k0s:
        nodes = f"restart k0s on every worker: `{suggest(ROUTINE, 'sudo systemctl restart k0sworker')}`"
    return (nodes, "restart kube-proxy, the CNI and operators, unless they relist automatically")


def report(work: Work[RecoverPlan]) -> RecoverReport:
    """Build the recovery report from the journal, so that it is the same if the recovery was resumed."""
    plan, journal = work.plan, work.journal
    work.progress.begin("checking for lost data", None)
    prediction = steps.prediction(journal)
    last = API_SERVER if plan.component(API_SERVER) is not None else ETCD
    ready = journal.ended("exchange" if plan.start_command else last)
    assert ready is not None
    proved, asked = journal.result("prove") or {}, journal.result(ETCD) or {}
    served = journal.result(API_SERVER) or {}
    comparisons = [*proved.get("comparisons", ()), *asked.get("comparisons", ())]
    unique = {comparison["what"]: ServerAnswer(**comparison) for comparison in comparisons}
    guarded = journal.result("seal") or {}
    routine = [note for result in (proved, asked, served) for note in result.get("notes", ())]
    exchanged = journal.result("exchange") or {}
    kept = tuple(exchanged.get("kept", ()))
    aside = plan.aside
    copies = (
        [f"duplicate manifests were moved aside so that the kubelet does not run them: {aside}"]
        if file_status.is_dir(aside) and any(aside.iterdir())
        else []
    )
    # Journals written by earlier releases do not contain `notes`, `revisions` or `why_incomplete`.
    restored = journal.result("restore") or {}
    routine += restored.get("notes", ())
    notes = [*routine, *guarded.get("notes", ())]
    before, after = restored.get("revisions", (plan.revision_before, plan.revision_after))
    why_incomplete = restored.get("why_incomplete", plan.why_incomplete) or plan.why_others_unknown
    is_k0s = any(component.supervisor is Supervisor.K0S for component in plan.components)
    reminders = reminders_after_loss(is_of_kubernetes=plan.is_of_kubernetes, is_k0s=is_k0s) if why_incomplete else ()
    row = plan.sources[0] if plan.sources and plan.why_incomplete else None
    unread = [
        f"{place.name} could not be read: {place.problem}"
        for place in plan.sources
        if place.kind == Kind.LOCATION.value
    ]
    notes += (
        [f"more data may have been lost: {plan.why_others_unknown}"]
        if plan.why_others_unknown and not plan.adopts_log
        else []
    )
    notes += unread if why_incomplete else []
    built_seconds = restored.get("built_seconds", 0.0)
    seconds = dict(journal.seconds())
    seconds["restore"] = round(seconds["restore"] + built_seconds, 3)
    return RecoverReport(
        id=plan.id,
        snapshot=plan.source,
        cluster_name=plan.cluster_name,
        seconds_to_ready=round((ready - journal.began).total_seconds() + built_seconds, 3),
        seconds=seconds,
        revision_before=before,
        revision_after=after,
        keys=sum(prediction.resources.values()),
        resources=prediction.resources,
        proof=proved.get("proof", "offline"),
        proven_by=proved.get("proven_by", ""),
        comparisons=tuple(unique.values()),
        notes=tuple(dict.fromkeys(notes)),
        loss=_loss(plan, why_incomplete, unpacking_for(work.unpacking, adopts_log=plan.adopts_log)),
        lost_nothing=not why_incomplete,
        lost_revisions=0 if not why_incomplete else row.lost_revisions if row is not None else None,
        lost_seconds=0 if not why_incomplete else row.lost_seconds if row is not None else None,
        kept=kept,
        reminders=(*plan.reminders, *reminders, *_for_new_machines(plan), *copies, *_left_by_killed_commands(plan)),
        journal=str(journal.path),
        next_hosts=tuple(host.name for host in plan.expected),
        next_command=plan.join_command if plan.others else "",
        source=plan.sources[0] if plan.sources else None,
        data_directory=str(plan.data_directory),
        why_incomplete=why_incomplete if plan.adopts_log else "",
        start_command=plan.start_command,
        routine_notes=tuple(routine),
        pki=plan.pki,
        omissions=plan.omissions,
    )


def _for_new_machines(plan: RecoverPlan) -> list[str]:
    """Return instructions for joining new machines in place of the permanently lost hosts, in case the operator replaces them."""
    if not plan.gone or plan.manifests is None:
        return []
    repository = next((row.repository for row in plan.sources[:1] if "/" in row.repository), "REPO")
    task = "on each new machine that replaces {}, run `{} --from {} --identity KIT`"
    return [advice(task, ", ".join(plan.gone), plan.join_command, fragment("{}", repository))]


def _left_by_killed_commands(plan: RecoverPlan) -> list[str]:
    """Return warnings about staging directories left by earlier recoveries. A command that is killed before it creates
    its journal leaves its fetched data behind.
    """
    own = staging_beside(plan.data_target, plan.id)
    left = sorted(set(file_status.glob(own.parent, own.name.replace(plan.id, "*T*Z"))) - {own})
    return [
        "an earlier recovery left an unencrypted copy of its source data, which you should delete once the cluster "
        f"is healthy: {path}"
        for path in left
    ]


def _loss(plan: RecoverPlan, why_incomplete: str, unpacking: Unpacking | None) -> Loss:
    first = plan.exchanges[0]
    if not file_status.exists(first.kept):
        return unknown("there was no old data", None)
    if not any(file_status.glob(first.kept, "**/*.wal")) and plan.log_directory is None:
        # An etcd that starts without data leaves an empty database.
        return unknown("the old data has no WAL", first.kept)
    if plan.is_built:
        return unknown(
            "when the recovery was planned, the old data directory was missing or contained an empty cluster",
            first.kept,
        )
    if plan.rolled_with is not None or plan.local.reads_log_of(plan.own) or plan.snapshot == plan.own.database:
        # Skip the comparison. The recovery source already includes everything that can be read from the old data
        # directory, so there cannot be any differences.
        return unknown(why_incomplete, first.kept) if why_incomplete else nothing(first.kept)
    return find_loss(
        plan.after_exchange(plan.snapshot),
        plan.snapshot_log and plan.after_exchange(plan.snapshot_log),
        first.kept,
        plan.log_directory and plan.after_exchange(plan.log_directory),
        skip_hash_check=plan.skip_hash_check,
        unpacking=unpacking,
    )
