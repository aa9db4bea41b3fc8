"""The steps that bootstrap a cluster on this host, as run by `recovery`.

Each step can be repeated after an interruption, and `undo` rolls back all steps from any state. Steps stop and start
components through `control_plane`, and their results are written to the journal for later steps.
"""

from collections.abc import Mapping
from dataclasses import asdict

from backstay import errors
from backstay.cluster.etcd_search import find_again
from backstay.durable import remove_leftovers
from backstay.errors.suggest import OWN, advice, suggest
from backstay.host.control_plane import API_SERVER, ETCD, Supervisor
from backstay.host.member.data_dir_swap import remove_tree
from backstay.recover.bootstrap import new_data, verify
from backstay.recover.bootstrap.later_writes import refuse_later_writes
from backstay.recover.bootstrap.old_cluster import first_answering
from backstay.recover.bootstrap.plan import RecoverPlan, cluster_of
from backstay.recover.bootstrap.verify import Prediction
from backstay.recover.host import control_plane
from backstay.recover.host.bootstrap_guard import install_guard, remove_guard, update_guard
from backstay.recover.host.new_host_steps import install_files, restart_kubelet, uninstall_files
from backstay.recover.journal import RecoveryJournal
from backstay.recover.step_context import Act, Result, Work
from backstay.snapshot.restore import RestoreResult


def prove(work: Work[RecoverPlan]) -> Result:
    """Verify the restored data by starting a real etcd on a copy and checking its responses, unless the same data has
    already passed a restore test.

    If no etcd binary is available, the offline verification performed during the restore is used instead.
    """
    plan, restored = work.plan, work.journal.result("restore") or {}
    if plan.program is not None and plan.drilled_sha256 and plan.drilled_sha256 == restored.get("source_sha256"):
        return {"proof": "quarantine", "proven_by": plan.program.title, "comparisons": []}
    program = plan.program and find_again(work.host, plan.program)
    if program is None:
        return {
            "proof": "offline",
            "comparisons": [],
            "notes": [
                "the restored data was verified offline (structure, records and HashKV), without starting etcd on a copy"
            ],
        }
    work.progress.begin(f"running a restore test with {program.title}", None)
    proof = verify.prove_in_quarantine(work, program, prediction(work.journal))
    if not proof.comparisons:
        return {"proof": "offline", **asdict(proof)}
    return {"proof": "quarantine", "proven_by": program.title, **asdict(proof)}


def exchange(work: Work[RecoverPlan]) -> Result:
    """Swap in the restored data directory.

    Raises `MembersRunning` if etcd responds on another host of the old cluster, because that host may have restarted or
    bootstrapped the cluster in the meantime. Members that the operator has agreed to abandon are not checked. Raises
    `RecoveryOvertaken` if this host's old data has received writes that the plan did not account for.
    """
    plan = work.plan
    work.progress.begin("querying the other hosts", None)
    others = {host.url: host.name for host in plan.addresses if host.name not in plan.given_up}
    if url := first_answering(tuple(others), work.clock):
        name = others[url]
        vote = suggest(OWN, "sudo backstay recover --stand-by --for {}", plan.cluster_name)
        raise errors.MembersRunning(
            f"etcd has since started on {name}, so the data on this host was not replaced",
            where=url,
            why="starting etcd on this host as well would result in two clusters with different data",
            next_step=advice(
                "first check whether the cluster has already been recovered on another host. If so, run `sudo "
                "backstay recover --stand-by` here and join that cluster. Otherwise, run `{}` on {}, then run `sudo "
                "backstay recover --resume` here",
                vote,
                name,
            ),
        )
    may_have_run = work.source is None or bool(plan.start_command)
    if may_have_run and all(swap.is_untouched for swap in plan.exchanges):
        control_plane.stop_again(work)  # Stop etcd first, because its WAL cannot be replayed while it is running.
        refuse_later_writes(work)
    return control_plane.exchange(work)


def install_pki(work: Work[RecoverPlan]) -> Result:
    """Install the backed-up CAs and keys on the host. All components are stopped first, so they load the new files when
    they start.
    """
    control_plane.stop_again(work)
    work.progress.begin("restoring the saved CAs and keys", None)
    work.pki.install(work.clock)
    work.pki.finish()
    return {}


def guard_manifest(work: Work[RecoverPlan]) -> Result:
    """Install the bootstrap guard: update etcd's configuration to list only this member, so that etcd does not create a
    new cluster on an empty disk.
    """
    (member,) = cluster_of(work.plan).members
    return install_guard(work, member.peer_urls)


def start_etcd(work: Work[RecoverPlan]) -> Result:
    """Start the production etcd on the restored directory and verify its responses.

    The HashKV comparison is skipped if an isolated test etcd has just passed it on the same data. To show that the
    production etcd uses this data, it is then enough to check the keys at the bumped revision. A resumed recovery
    always compares HashKV, because the directory may have changed in the meantime.
    """
    component = work.plan.component(ETCD)
    if component is not None:
        control_plane.start(work, component)
    work.progress.begin("waiting for etcd", None)
    verify.wait_until_serving(work)
    is_hashed = work.source is not None and bool((work.journal.result("prove") or {}).get("comparisons"))
    options = verify.client_options(work)
    return asdict(verify.compare(options, prediction(work.journal), work.clock, with_hash=not is_hashed))


ACTS: Mapping[str, Act] = {
    "check": new_data.check,
    "stop": control_plane.stop,
    "restore": new_data.restore,
    "prove": prove,
    "files": install_files,
    "pki": install_pki,
    "exchange": exchange,
    "kubelet": restart_kubelet,
    "seal": guard_manifest,
    ETCD: start_etcd,
    API_SERVER: control_plane.start_api_server,
    "controllers": control_plane.start_controllers,
}


def prediction(journal: RecoveryJournal) -> Prediction:
    """Return the expected etcd responses that the restore step recorded in the journal."""
    result = journal.result("restore")
    assert result is not None, "the restore comes before whatever asks for its result"
    return Prediction(RestoreResult(**result["restored"]), result["resources"])


def undo(work: Work[RecoverPlan]) -> tuple[str, ...]:
    """Restore the old data directory and manifests, stopping components if needed. Returns the restarted components.

    The rollback does not wait for them to become healthy, because the old state may not have been healthy.
    """
    control_plane.put_old_data_back(work, written_by="restore")
    _remove_leftovers(work)
    uninstall_files(work)
    if not work.journal.has_begun("stop"):
        return ()
    if work.plan.others:
        update_guard(work, cluster_of(work.plan).members[0].peer_urls)
    else:
        remove_guard(work)
    return control_plane.start_all_again(work)


def _remove_leftovers(work: Work[RecoverPlan]) -> None:
    """Remove the recovery's temporary directories, including the restored data if it was never used. Directories that
    the production etcd may have used are kept.
    """
    plan = work.plan
    targets = [directory for directory in (plan.data_target, plan.log_target) if directory is not None]
    # Also remove NAME.part, the temporary directory that early backstay releases wrote to. This is safe because NAME
    # contains this plan's ID, so the directory cannot belong to another process.
    leftovers = [
        verify.quarantine_directory(plan),
        *(directory.with_name(f"{directory.name}.part") for directory in targets),
    ]
    etcd = plan.component(ETCD)
    # Keep the restored data if etcd may have run on it. This is possible even if the journal does not record the
    # directory swap as finished: systemd may have started etcd after a reboot, or the operator may have started it
    # manually.
    may_be_used = (
        etcd is not None
        and etcd.supervisor in (Supervisor.UNIT, Supervisor.K0S, Supervisor.PERSON)
        and work.journal.has_begun("exchange")
    )
    if work.journal.result("exchange") is None and not may_be_used:
        leftovers += [directory_exchange.rejected for directory_exchange in plan.exchanges]
    for leftover in leftovers:
        remove_tree(leftover, work.disk)
    for target in targets:
        remove_leftovers(target.parent)
    control_plane.remove_empty(plan.data_target)
