"""`backstay recover`: restore the control plane of this host, or undo an earlier restore. The cluster may have several hosts.

`request` parses the options. `prompts` shows the plan, asks, and shows the report. `backstay.recover` does the work.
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
    Look,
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
from backstay.recover import JoinOptions, RecoverOptions, RecoveryTools, look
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
    examples="""
    # from the best source that this host knows
    sudo backstay recover --plan
    sudo backstay recover
    # exactly this state
    sudo backstay recover /backup/etcd.db
    sudo backstay recover --from /backup/etcd.db
    sudo backstay recover --from near --at 2026-11-27T18:00
    # three hosts, from any machine that reaches them with ssh
    backstay recover --hosts cp1,cp2,cp3
    # an etcd in pods, from any machine with a kubeconfig
    backstay recover --statefulset shop/etcd --identity operator.key
    # the whole cluster as it was yesterday; if it is healthy, you confirm with the name of this host's member
    sudo backstay recover --at yesterday --cluster-name control-plane-1
    # a new host: certificates, manifests and data
    sudo backstay recover --from s3://bucket/etcd --identity recovery-kit.txt
    # after the control plane was reinstalled: the data, the CAs and the flags
    sudo backstay recover --yes --identity operator.key
    # after a power cut
    sudo backstay recover --resume
    sudo backstay recover --rollback
    # unattended, over a cluster that still answers
    sudo backstay recover --from /backup/etcd.db --cluster-name control-plane-1 --yes
    # unattended, on the only controller of k0s
    sudo backstay recover --yes --apply
    # three hosts without ssh: on cp2, allow cp1 to recover
    sudo backstay recover --stand-by --for cp1
    # on cp1, with the line that cp2 printed
    sudo backstay recover --seen "$LINE"
    # on cp2, then on cp3
    sudo backstay recover --join https://10.0.0.1:2379 --founder 8e9e05c52164694d
    # one broken member of a running cluster
    sudo backstay recover --join https://10.0.0.1:2379
    """,
    changes=True,
    asks=True,
)
@hosts_option
@statefulset_options
@click.option(
    "--from",
    "source",
    metavar="SOURCE",
    help="The snapshot, data directory or repository to recover from. Without it, the best source that this host knows.",
)
@switch_option("--roll-forward", help="With --from: add the later writes from the log of this host's member.")
@click.option("--join", metavar="URL", help="Let this host join the running cluster that has a member at URL.")
@click.option(
    "--stand-by",
    is_flag=True,
    help="Stop the control plane of this host, to prepare a recovery of several hosts.",
)
@click.option(
    "--look",
    "looks",
    is_flag=True,
    help="Print a line for --seen, so that another host can compare its etcd data with this host's data.",
)
@click.option(
    "--leave",
    "leave_name",
    metavar="NAME",
    help="Remove the member NAME from the cluster permanently, or stop waiting for it after a recovery.",
)
@click.option("--resume", is_flag=True, help="Finish the recovery that was interrupted.")
@click.option(
    "--rollback", is_flag=True, help="Undo a finished or interrupted recovery: restore the old data and the manifests."
)
@click.option(
    "--before",
    default="",
    metavar="ID",
    help="With --rollback on several hosts: the recovery to undo. Run --stand-by first, which prints the ID.",
)
@click.option(
    "--founder",
    default="",
    metavar="ID",
    help="With --join: the id of a member of the recovered cluster, so that this host does not join the old cluster.",
)
@click.option("--replaces", default="", metavar="NAME", help="With --join: the lost member that this host replaces.")
@click.option(
    "--gone",
    multiple=True,
    metavar="NAME",
    help="Continue without the member NAME. Only for a host that is lost for good, with its data; repeatable.",
)
@click.option(
    "--seen",
    multiple=True,
    metavar="LINE",
    help="The line that --stand-by or --look printed on another host; repeatable.",
)
@click.option(
    "--for",
    "whom",
    metavar="NAME",
    help="With --stand-by: the etcd --name of the host that recovers the cluster. Otherwise, the option names a distribution "
    f"({', '.join(distribution.value for distribution in Distribution)}): recover then prints that distribution's "
    "restore commands.",
)
@click.option(
    "--apply",
    "applies",
    is_flag=True,
    help="On k0s: carry out the recovery also with --yes or without a terminal. Otherwise such a command only prints the "
    "restore commands of k0s.",
)
@click.option("--plan", "plan_only", is_flag=True, help="The same as --dry-run.")
@click.option(
    "--etcd",
    type=_PATH,
    metavar="FILE",
    help="The etcd program that verifies the restored data; by default that of this host, as for `drill`.",
)
@click.option(
    "--data-dir", type=_PATH, metavar="DIR", help="The data directory of etcd, if this host has several etcds."
)
@click.option(
    "--cluster-name",
    default="",
    metavar="NAME",
    help="Allow the recovery to replace a healthy cluster, or --rollback to give up the writes of more than a day. NAME is the "
    "--name of the etcd on this host (kubeadm: the name of the node), not the cluster in backstay.toml.",
)
@click.option(
    "--lease",
    type=click.Choice(["drop-stale", "keep"]),
    help="drop-stale (default): if later writes may be missing, and the data is not that of Kubernetes, drop short leases with "
    "their keys, so that no lock returns to an earlier owner; keep: keep all leases.",
)
@click.option(
    "--pki",
    type=click.Choice(["restore", "keep"]),
    help="If the host's CAs or service account signing key differ from the backup: restore the saved keys and control-plane flags, "
    "also after the recovery, or keep the current ones. By default, they are restored after a reinstallation and kept after a CA "
    "rotation; in any other case the command asks.",
)
@switch_option("--skip-hash-check", help="Do not compare the SHA-256; needed for a bare `member/snap/db`.")
@switch_option(
    "--skip-preflight",
    help="Continue although the control plane may not start again, because of an image, the container runtime, the kubelet, "
    "a setting, a certificate or a missing encryption key. With --statefulset: you have paused the operator, Argo CD or Flux.",
)
@source_options
@click.argument("argument", metavar="[SOURCE]", required=False)
def command(
    call: Call, *, host_names: str | None, statefulset: Target | None, plan_only: bool, sources: Sources, **options: Any
) -> int | None:
    """Restore the control plane of this host, whose etcd is a static pod (kubeadm), a systemd unit, a container or a part of k0s.

    Without options, the host joins the other members if they serve its data. Otherwise the command chooses the best of these
    sources: etcd's data directory, a backup plus the later writes from etcd's
    write-ahead log, a repository in backstay.toml, a snapshot file, or a salvage. If none of them contains all others, it asks.
    The plan shows what would be lost. To choose the source yourself, name it as SOURCE or with --from, or use --at.
    On a new host, --from REPO also installs the certificates and manifests, if the backup has them; so does --join URL --from REPO.

    The command stops the API server, the controllers and etcd, and restores the data into a new directory beside the old data.
    If this host has an etcd program, the command verifies the restored data with it. Then the command moves the old data aside,
    starts everything again, waits for the API server, and makes a backup.
    With --hosts, it compares the data of all hosts, and repairs the whole cluster. --statefulset does that for pods.
    Without ssh, recover one host first. Its report ends with the
    --join command for the others. --join also repairs one broken or emptied member of a running cluster. The old data is kept.
    After an interruption, --resume finishes the recovery and --rollback undoes it.

    If you have started `backstay serve` or a single etcd by hand, the command needs no root. It prepares the data directory while
    that etcd is stopped, and prints the command that starts it.

    If the cluster runs and only some objects are gone, use `backstay kube restore`: it keeps all later changes.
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
    if not call.dry_run and not isinstance(mode, Look):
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
            if call.yes:  # the sources are fetched before the plan is shown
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
            case Look():
                _look(call, here)
            case StandBy() if distribution_of(found) is Distribution.K0S:
                raise needs_all_controllers("--stand-by and --leave do not work with k0s")
            case StandBy(leaving, founder):
                conversation.stand_by(leaving, founder, request.answers)
    return None


def _replace_data(conversation: Conversation, mode: NewData, source: SourceRequest, found: EtcdHost) -> int:
    """Join a cluster or create one. For a distribution that does this itself, print its steps."""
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


def _look(call: Call, here: RecoveryHost) -> None:
    line = here.recovery.with_vote(look(here.facts(), stands_by=False, progress=here.tools.progress))
    here.tools.progress.finish()
    call.show({"survivor": str(line)}, lambda: str(line))
    if line.state == RUNNING:
        call.reporting.note(
            advice(
                "backstay could not check the data of this host, because etcd is running; "
                "`sudo backstay recover --stand-by` stops the control plane of this host, and checks the data"
            )
        )


def _prepare(
    conversation: Conversation, distribution: Distribution, options: RecoverOptions, request: SourceRequest
) -> int:
    """Prepare the restore of a distribution from the chosen source."""
    conversation.recovery.refuse_unfinished()
    with conversation.here.chooser(conversation.asking(request)) as chooser:
        chosen = chooser.for_distribution(options)
        if (choice := chosen.choice) is not None:
            conversation.progress.finish()
            show_text(lambda: f"{source_text(choice, in_full=wants_details(conversation.call))}\n", err=True)
        companions = choice.companions() if choice is not None else ()
        call, host, progress = conversation.call, conversation.here.tools.host, conversation.progress
        return prepare_file(call, distribution, chosen, host, LocalDisk(), progress, companions=companions)
