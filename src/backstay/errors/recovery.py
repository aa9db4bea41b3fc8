"""Errors related to control-plane recovery."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class InstallationUnclear(BackstayError):
    kind = ErrorKind(
        code="installation-unclear",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot determine how to recover etcd on this host, or which etcd instance to recover. For "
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
        meaning="You must choose which data to use; backstay does not choose automatically, even with --yes. "
        "Usually, `backstay recover` has found several backups or data directories, none of which contains all the "
        "data. This happens after etcd was wiped or restored, or after many keys were deleted. Other cases include "
        "the following. (1) `recover` cannot determine whether to restore the backed-up CA or keep the current one. "
        "(2) The restore point for `kube restore` is ambiguous. (3) `restore` finds two clusters with the same name.",
        next_step="specify the backup or data directory to recover from with `backstay recover --from SOURCE`; to "
        "compare two candidates, run `backstay kube diff A B`",
    )


class ClusterHealthy(BackstayError):
    kind = ErrorKind(
        code="cluster-healthy",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay did not start the recovery because the cluster is healthy. A recovery could overwrite "
        "current data with older data.",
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
        meaning="backstay did not replace the etcd data because the recovery plan is out of date. After the plan was "
        "created, either the data changed or another recovery started on this host.",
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
        meaning="backstay did not stop the control plane on this host, because a preflight check showed that the "
        "control plane would fail to restart. No changes were made.",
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
        meaning="A static pod manifest is missing or duplicated. During a recovery, backstay stops static pods by "
        "moving their manifests to another directory, so each manifest must be in exactly one of the two directories.",
        next_step="if the manifest is missing, place it at the path shown in the error message; if there are two, "
        "delete the one that you do not need",
    )


# Errors specific to multi-member clusters.


class MembersRunning(BackstayError):
    kind = ErrorKind(
        code="members-running",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Members of the old cluster are still running on other hosts and may have newer data. If you create "
        "a new cluster on this host now, that data could be lost.",
        next_step="stop etcd on each of the other hosts with `sudo backstay recover --stand-by --for cp1`, replacing "
        "cp1 with this host's member name. Each host prints a --seen option, which confirms that it has stopped. "
        "Then run your command again on this host with those options. Alternatively, add --cluster-name cp1 to "
        "accept the data loss",
    )


class MembersUnaccounted(BackstayError):
    kind = ErrorKind(
        code="members-unaccounted",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host cannot create a new cluster yet, because etcd on another host could restart and resume "
        "the old cluster. That would result in two clusters with different data (split brain).",
        next_step="stop etcd on the other host with `sudo backstay recover --stand-by --for NAME`, where NAME is the "
        "etcd member name (--name) of this host. That command prints a --seen option, which confirms that etcd has "
        "stopped. Run your command again on this host with that option. If the other host is permanently lost, add "
        "--gone MEMBER instead, where MEMBER is the lost host's member name",
    )


class HostBound(BackstayError):
    kind = ErrorKind(
        code="host-bound",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host was put on standby with `backstay recover --stand-by --for` and is waiting for another "
        "host to create the new cluster. Starting etcd on both hosts could result in two clusters with different "
        "data (split brain).",
        next_step="choose one of the following options, replacing cp2 with this host's etcd member name (--name) and "
        "cp1 with the member name of the host that it is waiting for. (1) Finish the recovery on cp1, which then "
        "prints the command to run on cp2. (2) If cp1 has not created the cluster yet, you can create it on cp2 "
        "instead. Run `sudo backstay recover --stand-by --for cp2` on cp1, then run your command again on cp2 with "
        "the --seen option that cp1 printed. (3) If cp1 is permanently lost, run your command again on cp2 with "
        "--gone cp1",
    )


class DirectoryOutdone(BackstayError):
    kind = ErrorKind(
        code="directory-outdone",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The recovery could lose acknowledged writes, because another host has data that is missing from the "
        "recovery source. Either that host is at a later revision, or it has different data at the same revision. In "
        "the second case, the data on that host or in the recovery source is incorrect.",
        next_step="if the other host has newer data, run the recovery there. If the revisions are equal, copy both "
        "data directories to one host and compare them with `backstay kube diff A B`. To recover from this host's "
        "data anyway, confirm with --cluster-name NAME, where NAME is the etcd member name (--name) on this host",
    )


class FounderUnknown(BackstayError):
    kind = ErrorKind(
        code="founder-unknown",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay cannot determine whether the --join URL points to the recovered cluster or to the old "
        "cluster, whose members may still be running. This host must not join the old cluster.",
        next_step="identify the recovered cluster by passing the ID of one of its members: `backstay recover --join "
        "URL --founder ID`. You can copy the full command from the end of the `recover` output on the host that you "
        "recovered first",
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
        meaning="backstay refused to roll back a recovery, usually for one of the following reasons. (1) The "
        "recovered cluster is also running on another host, and all hosts must be rolled back together. (2) This "
        "host was recovered and later stopped with `backstay recover --stand-by`, so you must specify whether to "
        "undo both operations or only the stop. (3) This host's etcd member was permanently removed from its "
        "cluster. (4) The rollback would discard more than a day of writes, which you must confirm by typing the "
        "member name.",
        next_step="if the recovered cluster is running on another host (case 1), roll back all hosts together. First "
        "run `sudo backstay recover --stand-by` on every host. This stops the host's etcd and prints a rollback "
        "command that contains `--rollback --before ID`. Once etcd has stopped on all hosts, run the rollback "
        "command on each host. In all other cases, run the command shown in the error message",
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
        meaning="backstay could not run on one of the hosts in --hosts because SSH or sudo failed, or because the "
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
