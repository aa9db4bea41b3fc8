"""Errors about recovering a control plane."""

from backstay.errors.kinds import BackstayError, ErrorKind, ExitStatus, Side


class InstallationUnclear(BackstayError):
    kind = ErrorKind(
        code="installation-unclear",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="backstay cannot find out which etcd on this host to recover, or how to recover it. For example, a manifest "
        "cannot be read, or there are two data directories.",
        next_step="correct the problem that the message names; if there are two data directories, choose one with --data-dir "
        "DIR",
    )


class LayoutUnsupported(BackstayError):
    kind = ErrorKind(
        code="layout-unsupported",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="`backstay recover` does not support the way in which etcd runs on this host.",
        next_step="stop etcd as the documentation of your distribution describes, restore the data into a new directory with "
        "`backstay snapshot restore FILE --data-dir DIR`, and start etcd on that directory. If etcd has several "
        "members, do this for each member, and add its --name, --initial-cluster and --initial-advertise-peer-urls to "
        "the command",
    )


class SourceUnclear(BackstayError):
    kind = ErrorKind(
        code="source-unclear",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="Several of the sources that `backstay recover` found have data that the others lack: etcd was emptied or "
        "restored, or somebody has deleted many keys. backstay does not guess which data you want, not even with --yes. "
        "`recover` also stops if it cannot tell whether to restore the saved CA or keep the current one. "
        "`kube restore` stops likewise if you may mean several states of a repository, and `restore` if two clusters share a name.",
        next_step="specify the source with `backstay recover --from SOURCE`; `backstay kube diff A B` compares the two",
    )


class ClusterHealthy(BackstayError):
    kind = ErrorKind(
        code="cluster-healthy",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The cluster is healthy. A recovery could replace its data with older data.",
        next_step="to replace the data anyway, add --cluster-name NAME, where NAME is the --name of the etcd on this host",
    )


class RecoveryUnfinished(BackstayError):
    kind = ErrorKind(
        code="recovery-unfinished",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="An earlier recovery of this host is not finished, or is still running.",
        next_step="if that recovery is still running, wait until it has ended. Otherwise finish it with `backstay recover "
        "--resume`, or undo it with `backstay recover --rollback`",
    )


class RecoveryAbsent(BackstayError):
    kind = ErrorKind(
        code="recovery-absent",
        exit_status=ExitStatus.USAGE,
        side=Side.YOU,
        meaning="This host has no recovery to resume or roll back.",
        next_step="to see what a new recovery would do, run `backstay recover --plan`",
    )


class RecoveryOvertaken(BackstayError):
    kind = ErrorKind(
        code="recovery-overtaken",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Another recovery of this host has begun since the plan was made, or etcd has got other data. The plan is out of "
        "date, so backstay has not replaced the data.",
        next_step="run `sudo backstay doctor`; if the control plane is still down, repeat your `recover` command",
    )


class RecoveryUnproven(BackstayError):
    kind = ErrorKind(
        code="recovery-unproven",
        exit_status=ExitStatus.VERIFICATION_FAILED,
        side=Side.BACKSTAY,
        meaning="etcd was started with the restored data, but its data differs from the snapshot.",
        next_step="undo the recovery with `backstay recover --rollback`; keep the snapshot, and report this as a bug in "
        "backstay",
    )


class StartPrevented(BackstayError):
    kind = ErrorKind(
        code="start-prevented",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The control plane of this host would be unable to start again, so backstay has not stopped it. Nothing was "
        "changed.",
        next_step="correct the problem that the message names, then run the same command again",
    )


class ComponentStuck(BackstayError):
    kind = ErrorKind(
        code="component-stuck",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="etcd, the API server or another component of the control plane did not stop or start in time.",
        next_step="look for the reason in the log of the kubelet (`journalctl -u kubelet`) or of the component",
        retryable=True,
    )


class ManifestLost(BackstayError):
    kind = ErrorKind(
        code="manifest-lost",
        exit_status=ExitStatus.ERROR,
        side=Side.YOU,
        meaning="To stop static pods, the recovery moves their manifests to another directory, and later moves them back. One "
        "manifest is now in neither directory, or in both.",
        next_step="if the manifest is missing, put it at the path that the message names; if there are two, delete the one that "
        "you do not want",
    )


# Clusters of several members.


class MembersRunning(BackstayError):
    kind = ErrorKind(
        code="members-running",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="Members of the old cluster still run on other hosts. If this host created a new cluster now, the newest "
        "writes to those members could be lost.",
        next_step="suppose that this host's member is called cp1. On each of the other hosts, run `sudo backstay recover "
        "--stand-by --for cp1`, which stops etcd and prints a --seen option. Then repeat your command on cp1, with "
        "these options. Or, to accept the loss, add --cluster-name cp1",
    )


class MembersUnaccounted(BackstayError):
    kind = ErrorKind(
        code="members-unaccounted",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host cannot create a new cluster yet: etcd on another host could start again and continue the old "
        "cluster. Then there would be two clusters with different data.",
        next_step="on the other host, stop etcd with `sudo backstay recover --stand-by --for NAME`. NAME is etcd's --name on "
        "this host, where you create the new cluster. That command prints a --seen option: add it to your command "
        "here, and try again. If the other host is lost for good, add --gone MEMBER instead, where MEMBER is the "
        "--name of the etcd on that host",
    )


class HostBound(BackstayError):
    kind = ErrorKind(
        code="host-bound",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="This host is waiting for another host to create the new cluster, because somebody ran `backstay recover "
        "--stand-by --for` here. If etcd started here too, there could be two clusters with different data.",
        next_step="suppose that this host is cp2, and waits for the host cp1. Choose one of three ways. (1) Finish the recovery "
        "on cp1; its report ends with the command to run on cp2. (2) If cp1 has not created the cluster yet, swap the "
        "roles of the two hosts. First run `sudo backstay recover --stand-by --for cp2` on cp1, so that cp1 waits for "
        "cp2. That command prints a --seen option. Then repeat your command on cp2, and add that option. (3) If cp1 "
        "is lost for good, repeat your command on cp2 with --gone cp1. In your commands, replace cp1 and cp2 with the "
        "--name of the etcd on each host",
    )


class DirectoryOutdone(BackstayError):
    kind = ErrorKind(
        code="directory-outdone",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The recovery could lose writes that etcd has confirmed to clients. There are two possible reasons. (1) You "
        "are recovering from older data than another host has. (2) Your data and the data of another host differ at "
        "the same revision, so one of the two copies is wrong.",
        next_step="if the other host has newer data, run the recovery there. If the revisions are equal, copy both data "
        "directories to one host, and compare them with `backstay kube diff A B`. To recover from this host's data "
        "anyway, confirm that with --cluster-name NAME, where NAME is the --name of this host's etcd",
    )


class FounderUnknown(BackstayError):
    kind = ErrorKind(
        code="founder-unknown",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay cannot tell whether the URL of --join leads to the recovered cluster, or to members of the old "
        "cluster that still run. This host must not join the old cluster.",
        next_step="run `backstay recover --join URL --founder ID`, where ID is the id of a member of the recovered cluster. On "
        "the host that you recovered first, `recover` has printed this command at the end of its report",
    )


class JoinRefused(BackstayError):
    kind = ErrorKind(
        code="join-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="This host cannot join the cluster now. For example, the cluster has no majority, or another member is still "
        "joining.",
        next_step="correct the problem that the message names, then run the same command again",
    )


class LeaveRefused(BackstayError):
    kind = ErrorKind(
        code="leave-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.CLUSTER,
        meaning="The member cannot be removed now: too few other members are healthy, so the cluster would stop.",
        next_step="repair the other members first; to see what is wrong with them, run `sudo backstay doctor` on their hosts",
    )


class MembershipStuck(BackstayError):
    kind = ErrorKind(
        code="membership-stuck",
        exit_status=ExitStatus.TRANSIENT,
        side=Side.CLUSTER,
        meaning="etcd refused several times to add, promote or remove a member.",
        next_step="correct the problem that the message or etcd's log names",
        retryable=True,
    )


class RollbackRefused(BackstayError):
    kind = ErrorKind(
        code="rollback-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="backstay refused to undo a recovery. There are four possible reasons. (1) The recovered cluster runs on "
        "another host, so this host cannot return to its old data alone. (2) This host was recovered, and later "
        "stopped with `backstay recover --stand-by`. So it is unclear whether you want to undo only the stop or the "
        "recovery too. (3) The etcd member of this host was removed from its cluster for good. (4) The writes since "
        "the recovery span more than a day, and you have not typed the name of the member.",
        next_step="in case (1), roll back all hosts. First run `sudo backstay recover --stand-by` on every host. On each host, "
        "the printed plan shows a command with `--rollback --before ID`. When all hosts have stopped, run each of "
        "these commands on its host. In the other cases, the error shows the command to run",
    )


class RepairRefused(BackstayError):
    kind = ErrorKind(
        code="repair-refused",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="`backstay doctor` refused to make or undo a repair. Either there is no repair to undo, or somebody has "
        "changed a file that the repair affects.",
        next_step="run `sudo backstay doctor`, which examines the host as it is now",
    )


class HostUnreachable(BackstayError):
    kind = ErrorKind(
        code="host-unreachable",
        exit_status=ExitStatus.SOURCE_UNREACHABLE,
        side=Side.YOU,
        meaning="backstay cannot run on a host of --hosts through ssh and sudo, or the connection has ended. The host may still "
        "run etcd, and have the newest data.",
        next_step="check that you can log in to the host with ssh, and run backstay there with sudo",
    )


class HostsDiffer(BackstayError):
    kind = ErrorKind(
        code="hosts-differ",
        exit_status=ExitStatus.REFUSED,
        side=Side.YOU,
        meaning="The hosts of --hosts cannot work together, because their releases of backstay, their clocks or their clusters "
        "differ.",
        next_step="correct the difference that the message names, then run the same command again",
    )
