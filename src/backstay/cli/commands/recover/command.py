"""`backstay recover`: restore the control plane of this host, or undo an earlier restore. The cluster may have several hosts.

This module reads the arguments. `conversation` shows the plan, asks, and shows the report. `backstay.recover` does the work.
"""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.recover.distributions import carries_out, needs_all_controllers, prepare_file, prepare_join
from backstay.cli.commands.recover.prompts import Conversation
from backstay.cli.commands.recover.reports import source_text
from backstay.cli.context import Call, own_command
from backstay.cli.options.hosts import hosts_option
from backstay.cli.options.shared import switch_option
from backstay.cli.options.sources import source_options
from backstay.cli.options.statefulset import statefulset_options
from backstay.cli.output.result import show_text
from backstay.durable import LocalDisk
from backstay.errors.known_values import selecting
from backstay.errors.suggest import advice
from backstay.host import LocalHost
from backstay.recover import JoinOptions, RecoverOptions, RecoveryTools, look, parse_survivor
from backstay.recover.bootstrap.survivors import RUNNING
from backstay.recover.distributions import Distribution, distribution_of
from backstay.recover.host.new_host import is_new
from backstay.recover.lock import refuse_other_administrator
from backstay.recover.votes import Answers
from backstay.resolve.clusters import host_root
from backstay.resolve.recovery.choice import SourceRequest
from backstay.resolve.recovery.host import RecoveryHost
from backstay.resolve.repositories import SYSTEM_STATE
from backstay.resolve.sources import Sources

if TYPE_CHECKING:
    from backstay.remote.statefulset.connection import Target

_PATH = click.Path(path_type=Path, readable=False)


@own_command(
    examples="""
    # from the best source that this host knows
    sudo backstay recover --plan
    sudo backstay recover
    # exactly this state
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
@switch_option("--skip-hash-check", help="Do not compare the SHA-256; needed for a bare `member/snap/db`.")
@switch_option(
    "--skip-preflight",
    help="Continue although the control plane may not start again, because of an image, the container runtime, the kubelet, "
    "a setting or a certificate. With --statefulset: you have paused the operator, Argo CD or Flux.",
)
@source_options
def command(
    call: Call,
    *,
    host_names: str | None,
    statefulset: Target | None,
    source: str | None,
    roll_forward: bool,
    join: str | None,
    stand_by: bool,
    looks: bool,
    leave_name: str | None,
    resume: bool,
    rollback: bool,
    before: str,
    founder: str,
    replaces: str,
    gone: tuple[str, ...],
    seen: tuple[str, ...],
    whom: str | None,
    applies: bool,
    plan_only: bool,
    etcd: Path | None,
    data_dir: Path | None,
    cluster_name: str,
    lease: str | None,
    skip_hash_check: bool,
    skip_preflight: bool,
    sources: Sources,
) -> int | None:
    """Restore the control plane of this host, whose etcd is a static pod (kubeadm), a systemd unit, a container or a part of k0s.

    Without options, the host joins the other members if they serve its data. Otherwise the command chooses the best of these
    sources: etcd's data directory, a backup plus the later writes from etcd's
    write-ahead log, a repository in backstay.toml, a snapshot file, or a salvage. If none of them contains all others, it asks.
    The plan shows what would be lost. To choose the source yourself, use --from or --at.
    On a new host, --from REPO also installs the certificates and manifests, if the backup has them; so does --join URL --from REPO.

    The command stops the API server, the controllers and etcd, and restores the data into a new directory beside the old data.
    If this host has an etcd program, the command verifies the restored data with it. Then the command moves the old data aside,
    starts everything again, waits for the API server, and makes a backup.
    With --hosts, it compares the data of all hosts, and repairs the whole cluster. --statefulset does that for pods.
    Without ssh, recover one host first. Its report ends with the
    --join command for the others. --join also repairs one broken or emptied member of a running cluster. The old data is kept.
    After an interruption, --resume finishes the recovery and --rollback undoes it.

    If the cluster runs and only some objects are gone, use `backstay kube restore`: it keeps all later changes.
    """
    _refuse_empty({"--from": source, "--join": join, "--leave": leave_name})
    others = {
        "--join": join,
        "--leave": leave_name,
        "--stand-by": stand_by,
        "--look": looks,
        "--resume": resume,
        "--rollback": rollback,
    }
    _refuse_contradictions({"--from": source and not join, **others})
    founds = not any(others.values())
    _refuse_strays("--from", source, {"--roll-forward": roll_forward})
    _refuse_strays("--from, or alone", founds, {"--at": sources.at, "--cluster": sources.cluster, "--lease": lease})
    _refuse_strays("--join", join, {"--founder": founder, "--replaces": replaces})
    has_others = founds or stand_by or rollback or resume
    _refuse_strays("--from, --stand-by, --resume, --rollback, or alone", has_others, {"--seen": seen})
    _refuse_strays("--from, --join, --stand-by, --resume, --rollback, or alone", has_others or join, {"--gone": gone})
    _refuse_strays("--stand-by, --from, or alone", stand_by or founds or source, {"--for": whom})
    _refuse_contradictions({"--for": whom, "--apply": applies})
    _refuse_strays("--rollback", rollback, {"--before": before})
    call.dry_run = call.dry_run or plan_only
    if host_names is not None or statefulset is not None:
        from backstay.cli.commands.recover.hosts import ClusterOptions, recover_hosts

        asked = ClusterOptions(
            host_names=host_names or "",
            statefulset=statefulset,
            request=SourceRequest(source or "", sources, roll_forward),
            gone=gone,
            cluster_name=cluster_name,
            data_dir=data_dir,
            skip_hash_check=skip_hash_check,
            skip_preflight=skip_preflight,
            keeps_leases=lease == "keep",
        )
        return recover_hosts(call, asked, resume=resume, rollback=rollback)
    environment = call.environment
    host, clock = LocalHost(host_root(environment)), call.clock
    if not call.dry_run and not looks:
        refuse_other_administrator(host)
        invocation.current().log.keep(host.path(SYSTEM_STATE), "recover")
    progress = call.reporting.watch()
    tools = RecoveryTools(host, LocalDisk(), clock, progress, skip_preflight=skip_preflight, data_dir=data_dir)
    here = RecoveryHost.open(tools, sources, call.reporting)
    found = here.discover()
    conversation = Conversation(call, here, cluster_name)
    is_repeated = (founds or join) and not (call.yes or call.dry_run) and sys.stdin.isatty()
    if (resume or is_repeated) and conversation.watch():
        return None
    if join and not is_new(found):
        _refuse_contradictions({"--from": source, "--join": join})
    distribution = _distribution(whom) if whom and not stand_by else distribution_of(found)
    survivors = tuple(map(parse_survivor, seen))
    answers = Answers(survivors, gone)
    request = SourceRequest(source or "", here.sources, roll_forward)
    options = RecoverOptions(
        Path(source or ""), skip_hash_check=skip_hash_check, gone=gone, seen=survivors, keeps_leases=lease == "keep"
    )
    with ExitStack() as ending:
        ending.callback(progress.finish)
        ending.enter_context(selecting(found.selector if found.is_selected else ""))
        if founds and not (source or sources.at or seen) and here.recovery.stopped() is None:
            join = here.url_to_join(prints_steps=distribution is not None)
        if distribution is Distribution.K0S and (stand_by or leave_name):
            raise needs_all_controllers("--stand-by and --leave do not work with k0s")
        if distribution is not None and (founds or join) and not whom:
            is_join = join is not None
            distribution = (
                None if carries_out(call, here, distribution, applies=applies, is_join=is_join) else distribution
            )
        if join is not None and distribution is not None:
            return prepare_join(call, distribution, join, here, LocalDisk())
        if join is not None:
            return conversation.join(JoinOptions(url=join, founder=founder, replaces=replaces, gone=gone), request)
        if founds and distribution is not None:
            return _prepare(conversation, distribution, here.options(options), request)
        if founds:
            return conversation.bootstrap(options, request, etcd)
        if resume and not call.dry_run:
            return conversation.carry_out(lambda: here.recovery.resume(answers))
        if resume:
            conversation.show_open_recovery()
        elif rollback:
            conversation.roll_back(before, answers)
        elif looks:
            _look(call, here)
        else:
            conversation.stand_by(leave_name or "", whom or "", answers)
    return None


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
            show_text(lambda: f"{source_text(choice)}\n", err=True)
        companions = choice.companions() if choice is not None else ()
        call, host, progress = conversation.call, conversation.here.tools.host, conversation.progress
        return prepare_file(call, distribution, chosen, host, LocalDisk(), progress, companions=companions)


def _distribution(name: str) -> Distribution:
    try:
        return Distribution(name)
    except ValueError as problem:
        known = ", ".join(distribution.value for distribution in Distribution)
        raise errors.USAGE.error(
            f"`{name}` is not a supported Kubernetes distribution",
            where="--for",
            why=f"without --stand-by, the value of --for must be one of {known}",
        ) from problem


def _refuse_empty(given: dict[str, str | None]) -> None:
    """An empty value must not count as a missing option, because `recover` without options replaces the data."""
    if empty := next((name for name, value in given.items() if value == ""), ""):
        raise errors.USAGE.error(
            f"{empty} is empty", next_step="if a variable should contain its value, check that it is set"
        )


def _refuse_contradictions(ways: dict[str, object]) -> None:
    wanted = [name for name, given in ways.items() if given]
    if len(wanted) > 1:
        raise errors.USAGE.error(f"{' and '.join(wanted)} cannot be combined")


def _refuse_strays(way: str, is_given: object, options: dict[str, object]) -> None:
    stray = next((name for name, given in options.items() if given), None)
    if stray is not None and not is_given:
        raise errors.USAGE.error(f"{stray} can only be used with {way}")
