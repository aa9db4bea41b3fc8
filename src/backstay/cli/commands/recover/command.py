"""The `backstay recover` command, which restores the control plane on this host or undoes an earlier recovery. The
cluster may span several hosts.

The `request` module parses the options, and `prompts` shows the plan, asks for confirmation and prints the report. The
recovery itself is implemented in `backstay.recover`.
"""

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.recover.distributions import carries_out, needs_all_controllers, prepare_file, prepare_join
from backstay.cli.commands.recover.prompts import Conversation, has_person, wants_details
from backstay.cli.commands.recover.reports import source_text
from backstay.cli.commands.recover.request import (
    Inspection,
    NewData,
    RecoverRequest,
    Resume,
    Rollback,
    StandBy,
    parse_request,
)
from backstay.cli.context import Call, own_command
from backstay.cli.options.hosts import hosts_option
from backstay.cli.options.shared import switch_option
from backstay.cli.options.sources import source_options
from backstay.cli.options.statefulset import statefulset_options
from backstay.cli.output.result import show_text
from backstay.durable import LocalDisk
from backstay.durable.pacing import full_speed
from backstay.durable.room import using_reserve
from backstay.errors.known_values import owning_etcd, selecting
from backstay.errors.suggest import advice
from backstay.host import LocalHost
from backstay.host.discovery import EtcdHost
from backstay.host.manual import ManualHost
from backstay.jobs.recovery.choice import SourceRequest
from backstay.jobs.recovery.host import RecoveryHost
from backstay.jobs.recovery.later_pki import only_pki_is_missing
from backstay.recover import JoinOptions, RecoverOptions, RecoveryTools, inspect_member
from backstay.recover.bootstrap.survivors import RUNNING
from backstay.recover.distributions import Distribution, distribution_of
from backstay.recover.host.eligibility import refuse_manual_member
from backstay.recover.host.new_host import is_new
from backstay.recover.lock import refuse_other_administrator
from backstay.resolve.manual_etcd import host_for, refuse_member_of_several, refuse_unknown_start
from backstay.resolve.sources import Sources
from backstay.runtime.machine import SYSTEM_STATE
from backstay.runtime.malloc import keep_small_blocks
lazy from backstay.cli.commands.recover.hosts import recover_hosts
lazy from backstay.remote.statefulset.connection import Target

_PATH = click.Path(path_type=Path, readable=False)


@own_command(
    examples="\n    # recover from the best source available on this host\n    sudo backstay recover --plan\n    sudo "
    "backstay recover\n    # recover from a specific source\n    sudo backstay recover /backup/etcd.db\n    sudo "
    "backstay recover --from /backup/etcd.db\n    sudo backstay recover --from near --at 2026-11-27T18:00\n    # "
    "recover three hosts from any machine with SSH access to them\n    backstay recover --hosts cp1,cp2,cp3\n    # "
    "recover an etcd StatefulSet from any machine with a kubeconfig\n    backstay recover --statefulset shop/etcd "
    "--identity operator.key\n    # restore the cluster as of yesterday; if it is healthy, confirm with this host's "
    "member name\n    sudo backstay recover --at yesterday --cluster-name control-plane-1\n    # rebuild on a new "
    "host: certificates, manifests and data\n    sudo backstay recover --from s3://bucket/etcd --identity "
    "recovery-kit.txt\n    # restore the data, CAs and flags after the control plane was reinstalled\n    sudo "
    "backstay recover --yes --identity operator.key\n    # resume or roll back after an interruption\n    sudo "
    "backstay recover --resume\n    sudo backstay recover --rollback\n    # replace a cluster that is still available, "
    "without prompting\n    sudo backstay recover --from /backup/etcd.db --cluster-name control-plane-1 --yes\n    # "
    "recover a single-controller k0s cluster without prompting\n    sudo backstay recover --yes --apply\n    # three "
    "hosts without SSH: on cp2, allow cp1 to recover\n    sudo backstay recover --stand-by --for cp1\n    # on cp1, "
    'with the line that cp2 printed\n    sudo backstay recover --seen "$LINE"\n    # on cp2, then on cp3\n    sudo '
    "backstay recover --join https://10.0.0.1:2379 --founder 8e9e05c52164694d\n    # replace one failed member of a "
    "running cluster\n    sudo backstay recover --join https://10.0.0.1:2379\n    ",
    changes=True,
    asks=True,
)
@hosts_option
@statefulset_options
@click.option(
    "--from",
    "source",
    metavar="SOURCE",
    help="The snapshot, data directory or repository to recover from. Default: the best source available on this host.",
)
@switch_option(
    "--roll-forward", help="After restoring the --from source, replay later writes from this host's etcd WAL."
)
@click.option("--join", metavar="URL", help="Join this host to the running cluster that has a member at URL.")
@click.option(
    "--stand-by",
    is_flag=True,
    help="Stop the control plane on this host in preparation for a multi-host recovery.",
)
@click.option(
    "--look",
    "inspects",
    is_flag=True,
    help="Print a summary of this host's etcd data, to be passed to another host with --seen for comparison.",
)
@click.option(
    "--leave",
    "leave_name",
    metavar="NAME",
    help="Permanently remove member NAME from the cluster. After a recovery, use this option to stop waiting for a "
    "member that will not rejoin.",
)
@click.option("--resume", is_flag=True, help="Resume an interrupted recovery.")
@click.option(
    "--rollback",
    is_flag=True,
    help="Roll back a completed or interrupted recovery by restoring the old data and manifests.",
)
@click.option(
    "--before",
    default="",
    metavar="ID",
    help="The ID of the recovery to undo when running --rollback on multiple hosts. To get this ID, run `recover "
    "--stand-by` first.",
)
@click.option(
    "--founder",
    default="",
    metavar="ID",
    help="The ID of a member of the recovered cluster. Use with --join to prevent this host from joining the old "
    "cluster by mistake.",
)
@click.option(
    "--replaces",
    default="",
    metavar="NAME",
    help="The name of the lost member that this host replaces when you use --join.",
)
@click.option(
    "--gone",
    multiple=True,
    metavar="NAME",
    help="Continue without member NAME. Use only if the host and its data are permanently lost. Can be repeated.",
)
@click.option(
    "--seen",
    multiple=True,
    metavar="LINE",
    help="A summary of another host's etcd data, as printed by `recover --stand-by` or `recover --look` on that "
    "host; may be repeated.",
)
@click.option(
    "--for",
    "whom",
    metavar="NAME",
    help="Print the restore commands for the Kubernetes distribution NAME "
    f"({', '.join(distribution.value for distribution in Distribution)}). When used with --stand-by, this option "
    "instead specifies the etcd member name of the host that will recover the cluster.",
)
@click.option(
    "--apply",
    "applies",
    is_flag=True,
    help="Perform the recovery on k0s instead of only printing the k0s restore commands. This is already the default "
    "when you run the command interactively without --yes.",
)
@click.option("--plan", "plan_only", is_flag=True, help="Alias for --dry-run.")
@click.option(
    "--etcd",
    type=_PATH,
    metavar="FILE",
    help="The etcd binary used to verify the restored data. By default, backstay detects the binary on this host, as "
    "`drill` does.",
)
@click.option(
    "--data-dir",
    type=_PATH,
    metavar="DIR",
    help="The etcd data directory, if this host has more than one etcd instance.",
)
@click.option(
    "--cluster-name",
    default="",
    metavar="NAME",
    help="Confirm that you want to replace a healthy cluster, or to discard more than a day of writes with "
    "--rollback. NAME is this host's etcd member name (the node name on kubeadm), not the cluster name in "
    "backstay.toml.",
)
@click.option(
    "--lease",
    type=click.Choice(["drop-stale", "keep"]),
    help="How to handle leases when the restored data is not from Kubernetes and may be missing recent writes. "
    "`drop-stale` (the default) deletes short-lived leases and their keys so that previous owners do not regain "
    "their locks. `keep` restores all leases.",
)
@click.option(
    "--pki",
    type=click.Choice(["restore", "keep"]),
    help="Which keys to use if this host's CAs or service account signing key differ from the backup. `restore` "
    "installs the backup's keys and control-plane flags, and can also be used after the recovery. `keep` leaves the "
    "keys unchanged. The default is `restore` after a reinstallation and `keep` after a CA rotation; in other cases, "
    "backstay asks you.",
)
@switch_option("--skip-hash-check", help="Skip the SHA-256 check. Required for a bare `member/snap/db` file.")
@switch_option(
    "--skip-preflight",
    help="Continue even if preflight checks (images, container runtime, kubelet, settings, certificates, encryption "
    "keys) find that the control plane may not restart. With --statefulset, this confirms that you have paused the "
    "operator, Argo CD or Flux.",
)
@source_options
@click.argument("argument", metavar="[SOURCE]", required=False)
def command(
    call: Call, *, host_names: str | None, statefulset: Target | None, plan_only: bool, sources: Sources, **options: Any
) -> int | None:
    """Recover the control plane on this host. etcd can run as a static pod (kubeadm), a systemd unit, a container or part of k0s.

    By default, this host rejoins the cluster if the other members are healthy and already have all of its data.
    Otherwise, the command selects the best available source: the etcd data directory, a backup plus later writes from
    etcd's write-ahead log, a repository in backstay.toml, a snapshot file or salvaged data. If no single source
    contains all of the data, you are asked to choose one. The plan shows what would be lost.

    To select the source yourself, specify it as SOURCE or with --from, or use --at. If you recover a new host with
    --from REPO, with or without --join, the command also installs any certificates and manifests that the backup
    contains.

    The command stops the API server, the controllers and etcd, then restores the data into a new directory next to the
    old one. The restored data is verified with this host's etcd binary, if there is one. The command then moves the old
    data aside without deleting it, restarts all components, waits for the API server and takes a backup. After an
    interruption, use --resume to finish the recovery or --rollback to undo it.

    With --hosts, the command compares the data on all hosts and recovers the entire cluster; --statefulset does the
    same for pods. Without SSH access, recover one host first, and it will print a --join command to run on the other
    hosts. --join also replaces a single failed or wiped member of a running cluster.

    If you started `backstay serve` or a single etcd manually, root privileges are not required. The command prepares the data
    directory while that etcd is stopped and prints the command to start it.

    If the cluster is running and only some objects were deleted, use `backstay kube restore`, which keeps all later changes.
    """
    keep_small_blocks()
    call.dry_run = call.dry_run or plan_only
    if host_names is not None or statefulset is not None:
        return recover_hosts(call, statefulset or host_names or "", {**options, "sources": sources})
    request = parse_request(sources=sources, **options)
    host = host_for(sources.access, data_dir=request.data_dir, cluster=sources.cluster, saves=not call.dry_run)
    if isinstance(request.mode, NewData) and not (request.source.text or request.mode.distribution):
        refuse_unknown_start(host, sources.access)
    if isinstance(request.mode, NewData) and not request.mode.distribution:
        refuse_member_of_several(host, request.source.text)
    with owning_etcd(isinstance(host, ManualHost)):
        return _recover_this_host(call, host, request)


def _recover_this_host(call: Call, host: LocalHost, request: RecoverRequest) -> int | None:
    mode = request.mode
    data_dir = host.etcd.data_dir if isinstance(host, ManualHost) else request.data_dir
    if not call.dry_run and not isinstance(mode, Inspection):
        refuse_other_administrator(host)
        invocation.current().log.keep(host.path(SYSTEM_STATE), "recover")
    progress = call.reporting.watch()
    tools = RecoveryTools(
        host, LocalDisk(), call.clock, progress, skip_preflight=request.skip_preflight, data_dir=data_dir
    )
    here = RecoveryHost.open(tools, request.source.sources, call.reporting)
    found = here.discover()
    selector = found.selector if found.is_selected else ""
    if isinstance(host, ManualHost) and (request.data_dir or request.source.sources.cluster):
        selector = str(data_dir)
    conversation = Conversation(call, here, request.cluster_name)
    is_repeated = isinstance(mode, NewData) and has_person(call) and not call.dry_run
    if (isinstance(mode, Resume) or is_repeated) and conversation.watch():
        return None
    with ExitStack() as ending:
        ending.callback(progress.finish)
        if not call.dry_run:
            ending.enter_context(full_speed())
            # With --yes, the recovery is already confirmed, so allow the reserved disk space to be used immediately.
            # Restore sources are downloaded before the plan is shown and may need that space.
            if call.yes:
                ending.enter_context(using_reserve())
        ending.enter_context(selecting(selector))
        match mode:
            case NewData() if request.may_want_only_pki and (pki := only_pki_is_missing(here)) is not None:
                return conversation.restore_pki(pki)
            case NewData():
                return _replace_data(conversation, mode, replace(request.source, sources=here.sources), found)
            case Resume() if call.dry_run:
                conversation.show_open_recovery()
            case Resume():
                return conversation.carry_out(lambda: here.recovery.resume(request.answers))
            case Rollback(before):
                return conversation.roll_back(before, request.answers)
            case Inspection():
                _check(call, here)
            case StandBy() if distribution_of(found) is Distribution.K0S:
                raise needs_all_controllers("--stand-by and --leave are not supported with k0s")
            case StandBy(leaving, founder):
                conversation.stand_by(leaving, founder, request.answers)
    return None


def _replace_data(conversation: Conversation, mode: NewData, source: SourceRequest, found: EtcdHost) -> int:
    """Join an existing cluster or create a new one.

    If the Kubernetes distribution has its own recovery procedure, normally only print the steps for the user to follow.
    `carries_out` decides when backstay performs them itself.
    """
    call, here, join = conversation.call, conversation.here, mode.join
    if join and source.text and not is_new(found):
        raise errors.Usage("--from and --join cannot be combined")
    distribution = mode.distribution or distribution_of(found)
    is_open = not (join or source.text or source.sources.at or mode.bootstrap.seen) and here.recovery.stopped() is None
    if is_open and (url := here.url_to_join(prints_steps=distribution is not None)) is not None:
        join = JoinOptions(url=url, gone=mode.bootstrap.gone)
    if join and found.chosen is not None:
        refuse_manual_member(found.chosen)
    if distribution is None or (
        mode.distribution is None and carries_out(call, here, distribution, applies=mode.applies, is_join=bool(join))
    ):
        return conversation.join(join, source) if join else conversation.bootstrap(mode.bootstrap, source, mode.etcd)
    if join:
        return prepare_join(call, distribution, join.url, here, LocalDisk())
    return _prepare(conversation, distribution, here.options(mode.bootstrap), source)


def _check(call: Call, here: RecoveryHost) -> None:
    line = here.recovery.with_vote(inspect_member(here.facts(), stands_by=False, progress=here.tools.progress))
    here.tools.progress.finish()
    call.show({"survivor": str(line)}, lambda: str(line))
    if line.state == RUNNING:
        call.reporting.note(
            advice(
                "could not check the data on this host because etcd is running; run `sudo backstay recover "
                "--stand-by` to stop this host's control plane and check the data"
            )
        )


def _prepare(
    conversation: Conversation, distribution: Distribution, options: RecoverOptions, request: SourceRequest
) -> int:
    """Choose a restore source and prepare it for the Kubernetes distribution's own restore procedure."""
    conversation.recovery.refuse_unfinished()
    with conversation.here.chooser(conversation.asking(request)) as chooser:
        chosen = chooser.for_distribution(options)
        if (choice := chosen.choice) is not None:
            conversation.progress.finish()
            show_text(lambda: f"{source_text(choice, in_full=wants_details(conversation.call))}\n", err=True)
        companions = choice.companions() if choice is not None else ()
        call, host, progress = conversation.call, conversation.here.tools.host, conversation.progress
        return prepare_file(call, distribution, chosen, host, LocalDisk(), progress, companions=companions)
