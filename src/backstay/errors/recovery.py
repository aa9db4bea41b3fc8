"""Errors about recovering a control plane."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class InstallationUnclear(BackstayError):
    kind = ErrorKind(
        code="installation-unclear",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot determine which etcd instance on this host to recover, or how to recover it. For "
        "example, a manifest may be unreadable, or there may be two data directories.",
        next_step="fix the problem described in the error message; if there are two data directories, select one "
        "with --data-dir DIR",
    )


class LayoutUnsupported(BackstayError):
    kind = ErrorKind(
        code="layout-unsupported",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="`backstay recover` does not support the way etcd is deployed on this host.",
        next_step="stop etcd as described in your distribution's documentation, restore the data into a new "
        "directory with `backstay snapshot restore FILE --data-dir DIR`, and start etcd with that data directory. "
        "For a multi-member cluster, repeat this for each member, adding its --name, --initial-cluster and "
        "--initial-advertise-peer-urls to the command",
    )


class SourceUnclear(BackstayError):
    kind = ErrorKind(
        code="source-unclear",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="`backstay recover` found several sources that each contain data missing from the others, because "
        "etcd was wiped or restored, or many keys were deleted. backstay does not choose between them automatically, "
        "even with --yes. `recover` also stops if it cannot determine whether to restore the backed-up CA or keep "
        "the current one. Similarly, `kube restore` stops if the restore point is ambiguous, and `restore` stops if "
        "two clusters have the same name.",
        next_step="specify the source with `backstay recover --from SOURCE`; to compare two sources, run `backstay "
        "kube diff A B`",
    )


class ClusterHealthy(BackstayError):
    kind = ErrorKind(
        code="cluster-healthy",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The cluster is healthy, and a recovery could replace its current data with older data.",
        next_step="to replace the data anyway, add --cluster-name NAME, where NAME is the etcd member name (--name) "
        "on this host",
    )


class RecoveryUnfinished(BackstayError):
    kind = ErrorKind(
        code="recovery-unfinished",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="A previous recovery on this host did not finish or is still running.",
        next_step="if that recovery is still running, wait for it to finish. Otherwise, complete it with `backstay "
        "recover --resume` or undo it with `backstay recover --rollback`",
    )


class RecoveryAbsent(BackstayError):
    kind = ErrorKind(
        code="recovery-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="There is no recovery to resume or roll back on this host.",
        next_step="to see what a new recovery would do, run `backstay recover --plan`",
    )


class RecoveryOvertaken(BackstayError):
    kind = ErrorKind(
        code="recovery-overtaken",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Since the plan was created, another recovery has started on this host or the etcd data has changed. "
        "Because the plan is out of date, backstay did not replace the data.",
        next_step="run `sudo backstay doctor`; if the control plane is still down, run the `recover` command again",
    )


class RecoveryUnproven(BackstayError):
    kind = ErrorKind(
        code="recovery-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="etcd started with the restored data, but its contents do not match the snapshot.",
        next_step="undo the recovery with `backstay recover --rollback`, keep the snapshot, and report this as a bug "
        "in backstay",
    )


class StartPrevented(BackstayError):
    kind = ErrorKind(
        code="start-prevented",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay did not stop the control plane on this host because it would not be able to start again. "
        "No changes were made.",
        next_step="fix the problem described in the error message, then run the same command again",
    )


class ComponentStuck(BackstayError):
    kind = ErrorKind(
        code="component-stuck",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="Timed out waiting for etcd, the API server or another control-plane component to stop or start.",
        next_step="check the kubelet log (`journalctl -u kubelet`) or the component's log for the cause",
        retryable=True,
    )


class ManifestLost(BackstayError):
    kind = ErrorKind(
        code="manifest-lost",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="A recovery stops static pods by temporarily moving their manifests to another directory. One "
        "manifest is now missing from both directories, or exists in both.",
        next_step="if the manifest is missing, place it at the path shown in the error message; if there are two, "
        "delete the one that you do not need",
    )


# Clusters of several members.


class MembersRunning(BackstayError):
    kind = ErrorKind(
        code="members-running",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Members of the old cluster are still running on other hosts. Creating a new cluster on this host "
        "now could lose the latest writes to those members.",
        next_step="run `sudo backstay recover --stand-by --for cp1` on each of the other hosts, replacing cp1 with "
        "this host's member name. The command stops etcd and prints a --seen option. Then run your command again on "
        "this host with those options. Alternatively, add --cluster-name cp1 to accept the data loss",
    )


class MembersUnaccounted(BackstayError):
    kind = ErrorKind(
        code="members-unaccounted",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host cannot create a new cluster yet, because etcd on another host could restart and resume "
        "the old cluster. That would result in two clusters with different data (split brain).",
        next_step="stop etcd on the other host with `sudo backstay recover --stand-by --for NAME`, where NAME is the "
        "etcd member name (--name) on this host, which creates the new cluster. Then run your command again here "
        "with the --seen option that was printed. If the other host is permanently lost, add --gone MEMBER instead, "
        "where MEMBER is that host's member name",
    )


class HostBound(BackstayError):
    kind = ErrorKind(
        code="host-bound",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host is waiting for another host to create the new cluster, because `backstay recover "
        "--stand-by --for` was run here. Starting etcd here as well could result in two clusters with different data "
        "(split brain).",
        next_step="choose one of the following options, where cp2 stands for this host's etcd member name (--name) "
        "and cp1 for the member that it is waiting for. (1) Finish the recovery on cp1, which then prints the "
        "command to run on cp2. (2) If cp1 has not created the cluster yet, swap the roles of the two hosts: run "
        "`sudo backstay recover --stand-by --for cp2` on cp1 so that it waits for cp2, then run your command again "
        "on cp2 with the --seen option that was printed. (3) If cp1 is permanently lost, run your command again on "
        "cp2 with --gone cp1",
    )


class DirectoryOutdone(BackstayError):
    kind = ErrorKind(
        code="directory-outdone",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The recovery could lose writes that etcd has already acknowledged to clients. Either another host "
        "has newer data than the recovery source, or the source and another host have different data at the same "
        "revision, in which case one of them is incorrect.",
        next_step="if the other host has newer data, run the recovery there. If the revisions are equal, copy both "
        "data directories to one host and compare them with `backstay kube diff A B`. To recover from this host's "
        "data anyway, confirm with --cluster-name NAME, where NAME is the etcd member name (--name) on this host",
    )


class FounderUnknown(BackstayError):
    kind = ErrorKind(
        code="founder-unknown",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay cannot determine whether the --join URL points to the recovered cluster or to members of "
        "the old cluster that are still running. This host must not join the old cluster.",
        next_step="run `backstay recover --join URL --founder ID`, where ID is the ID of a member of the recovered "
        "cluster. The full command is printed at the end of the `recover` output on the host that you recovered first",
    )


class JoinRefused(BackstayError):
    kind = ErrorKind(
        code="join-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="This host cannot join the cluster at the moment. For example, the cluster may have lost quorum, or "
        "another member may still be joining.",
        next_step="fix the problem described in the error message, then run the same command again",
    )


class LeaveRefused(BackstayError):
    kind = ErrorKind(
        code="leave-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="The member cannot be removed at the moment because too few of the other members are healthy, so the "
        "cluster would lose quorum.",
        next_step="repair the other members first; to diagnose them, run `sudo backstay doctor` on their hosts",
    )


class MembershipStuck(BackstayError):
    kind = ErrorKind(
        code="membership-stuck",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="etcd repeatedly rejected a request to add, promote or remove a member.",
        next_step="fix the problem described in the error message or the etcd log",
        retryable=True,
    )


class RollbackRefused(BackstayError):
    kind = ErrorKind(
        code="rollback-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay refused to roll back a recovery for one of the following reasons. (1) The recovered "
        "cluster is running on another host, so this host cannot be rolled back on its own. (2) This host was "
        "recovered and later stopped with `backstay recover --stand-by`, so it is unclear whether to undo only the "
        "stop or the recovery as well. (3) This host's etcd member was permanently removed from its cluster. (4) The "
        "writes since the recovery span more than a day, and you did not confirm by typing the member name.",
        next_step="in case (1), roll back all hosts. First run `sudo backstay recover --stand-by` on every host; "
        "each host prints a plan that includes a command with `--rollback --before ID`. Once all hosts have stopped, "
        "run that command on each host. In the other cases, the error message shows the command to run",
    )


class RepairRefused(BackstayError):
    kind = ErrorKind(
        code="repair-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="`backstay doctor` refused to apply or undo a repair. Either there is no repair to undo, or a file "
        "affected by the repair has been modified.",
        next_step="run `sudo backstay doctor` to check the current state of the host",
    )


class HostUnreachable(BackstayError):
    kind = ErrorKind(
        code="host-unreachable",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="backstay could not be run over SSH with sudo on one of the hosts listed in --hosts, or the "
        "connection was lost. That host may still be running etcd and may have the most recent data.",
        next_step="check that you can log in to the host over SSH and run backstay there with sudo",
    )


class HostsDiffer(BackstayError):
    kind = ErrorKind(
        code="hosts-differ",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The hosts listed in --hosts are incompatible: they run different backstay versions, their clocks "
        "are out of sync, or they belong to different clusters.",
        next_step="fix the mismatch described in the error message, then run the same command again",
    )
