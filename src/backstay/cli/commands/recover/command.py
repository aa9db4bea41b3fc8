"""`backstay recover`: restore the control plane of this host, or undo an earlier restore. The cluster may have several hosts.

This module reads the arguments. `conversation` shows the plan, asks, and shows the report. `backstay.recover` does the work.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli.commands.recover.distributions import prepare_file, prepare_join
from backstay.cli.commands.recover.prompts import Conversation
from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import unpacking_options
from backstay.cli.options.shared import switch_option
from backstay.cluster.etcd_search import find_etcd_on
from backstay.durable import LocalDisk
from backstay.host import LocalHost
from backstay.host.discovery import discover
from backstay.recover import JoinOptions, RecoverOptions, Recovery, RecoveryTools, gather_host, look, parse_survivor
from backstay.recover.bootstrap.survivors import RUNNING
from backstay.recover.distributions import Distribution, distribution_of
from backstay.recover.votes import Answers
from backstay.resolve.clusters import host_root
from backstay.snapshot.opened import Unpacking

_PATH = click.Path(path_type=Path, readable=False)


@own_command(
    examples="""
    sudo backstay recover --from /backup/etcd.db --plan
    sudo backstay recover --from /backup/etcd.db
    # after a power cut in the middle of it
    sudo backstay recover --resume
    sudo backstay recover --rollback
    # unattended, over a cluster that still answers
    sudo backstay recover --from /backup/etcd.db --cluster-name control-plane-1 --yes
    # three hosts: on cp2, then on cp1 with the line that cp2 printed, then on cp2 and cp3
    sudo backstay recover --stand-by --for cp1
    sudo backstay recover --from /backup/etcd.db --seen "$LINE"
    sudo backstay recover --join https://10.0.0.1:2379 --founder 8e9e05c52164694d
    # one broken member of a cluster that lives
    sudo backstay recover --join https://10.0.0.1:2379
    """,
    changes=True,
    asks=True,
)
@click.option("--from", "source", type=_PATH, metavar="FILE", help="The snapshot or data directory to recover from.")
@click.option("--join", metavar="URL", help="Let this host join the running cluster that has a member at URL.")
@click.option(
    "--stand-by",
    is_flag=True,
    help="Stop the control plane of this host, so that another host can recover the cluster.",
)
@click.option(
    "--look",
    "looks",
    is_flag=True,
    help="Print a line that describes the etcd data of this host. Specify this line on another host with --seen.",
)
@click.option(
    "--leave", "leave_name", default="", metavar="NAME", help="Remove the member NAME from the cluster permanently."
)
@click.option("--resume", is_flag=True, help="Finish the recovery that was interrupted.")
@click.option(
    "--rollback", is_flag=True, help="Undo a finished or interrupted recovery: restore the old data and the manifests."
)
@click.option(
    "--before",
    default="",
    metavar="ID",
    help="With --rollback: the id of the recovery to undo, if two recoveries of this host can be undone.",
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
    help="With --stand-by: the host that recovers the cluster. With --from: show the recovery commands for hosts with this "
    f"distribution ({', '.join(distribution.value for distribution in Distribution)}). On such a host, --for is not needed.",
)
@click.option("--plan", "plan_only", is_flag=True, help="The same as --dry-run.")
@click.option(
    "--etcd",
    type=_PATH,
    metavar="FILE",
    help="The etcd program that verifies the restored data; by default that of this host, as for `drill`.",
)
@click.option("--data-dir", type=_PATH, metavar="DIR", help="The data directory of etcd, if this host has two.")
@click.option(
    "--cluster-name",
    default="",
    metavar="NAME",
    help="Allow the recovery to replace a healthy cluster. NAME is the --name of the etcd on this host.",
)
@switch_option("--skip-hash-check", help="Do not compare the SHA-256; needed for a bare `member/snap/db`.")
@switch_option(
    "--skip-preflight",
    help="Go on although an image, the container runtime, the kubelet or a certificate seems to prevent the next start.",
)
@unpacking_options
def command(
    call: Call,
    *,
    source: Path | None,
    join: str | None,
    stand_by: bool,
    looks: bool,
    leave_name: str,
    resume: bool,
    rollback: bool,
    before: str,
    founder: str,
    replaces: str,
    gone: tuple[str, ...],
    seen: tuple[str, ...],
    whom: str | None,
    plan_only: bool,
    etcd: Path | None,
    data_dir: Path | None,
    cluster_name: str,
    skip_hash_check: bool,
    skip_preflight: bool,
    unpacking: Unpacking,
) -> int | None:
    """Restore the control plane of this host, whose etcd is a static pod (kubeadm) or a systemd unit.

    --from stops the API server, the controllers and etcd, and restores the data beside the old one. If this host has an
    etcd program, the command verifies the restored data with it. Then the command moves the old data aside, starts everything
    again, and waits for the API server. With several hosts, do this on the first one. Its report ends with the --join command for
    the others. --join also repairs one broken or emptied member of a running cluster. Nothing is deleted. After an interruption,
    --resume finishes the recovery and --rollback undoes it.
    """
    ways = {"--from": source, "--join": join, "--leave": leave_name, "--stand-by": stand_by, "--look": looks}
    _refuse_contradictions({**ways, "--resume": resume, "--rollback": rollback})
    _refuse_strays("--join", join, {"--founder": founder, "--replaces": replaces})
    has_others = source or stand_by or rollback or resume
    _refuse_strays("--from, --stand-by, --resume or --rollback", has_others, {"--gone": gone, "--seen": seen})
    _refuse_strays("--stand-by or --from", stand_by or source, {"--for": whom})
    _refuse_strays("--rollback", rollback, {"--before": before})
    call.dry_run = call.dry_run or plan_only
    environment = call.environment
    host, clock = LocalHost(host_root(environment)), call.clock
    progress = call.reporting.watch()
    unpacking = replace(unpacking, progress=progress)
    recovery = Recovery(RecoveryTools(host, LocalDisk(), clock, progress, unpacking=unpacking))
    conversation = Conversation(call, recovery, host, progress, cluster_name)
    distribution = (
        _distribution(whom) if whom and source else distribution_of(discover(host.root)) if source or join else None
    )
    survivors = tuple(map(parse_survivor, seen))
    answers = Answers(survivors, gone)
    try:
        if distribution is not None and join is not None:
            return prepare_join(call, distribution, join, host, LocalDisk())
        if distribution is not None and source is not None:
            options = RecoverOptions(source, skip_hash_check=skip_hash_check, unpacking=unpacking)
            return prepare_file(call, distribution, options, host, LocalDisk(), progress)
        if rollback:
            if taken_back := recovery.taken_back(before):
                call.confirm(
                    f"Put the old data from before {taken_back} back and take the restored data out of service?"
                )
            conversation.tell(recovery.rollback(before, answers))
        elif resume:
            conversation.tell(recovery.resume(answers))
        elif looks:
            facts = gather_host(data_dir, host, clock, recovery.stopped(), shall_start=False)
            seen_here = recovery.with_vote(look(facts, stands_by=False, progress=progress))
            progress.finish()
            call.show({"survivor": str(seen_here)}, lambda: str(seen_here))
            if seen_here.state == RUNNING:
                call.reporting.note(
                    "backstay could not check the data of this host, because etcd is running; `sudo backstay recover --stand-by` "
                    "stops the control plane of this host, and checks the data"
                )
        elif stand_by or leave_name:
            conversation.stand_by(data_dir, leave_name, whom or "", answers)
        elif join is not None:
            conversation.join(JoinOptions(join, founder, data_dir, replaces, skip_preflight))
        else:
            assert source is not None
            program = find_etcd_on(host, etcd, environment.get("PATH", ""))
            conversation.found(
                RecoverOptions(source, data_dir, program, skip_hash_check, unpacking, gone, survivors, skip_preflight)
            )
    finally:
        progress.finish()
    return None


def _distribution(name: str) -> Distribution:
    try:
        return Distribution(name)
    except ValueError as problem:
        known = ", ".join(distribution.value for distribution in Distribution)
        raise errors.USAGE.error(
            f"`{name}` is not a supported distribution", where="--for", why=f"with --from, --for must be one of {known}"
        ) from problem


def _refuse_contradictions(ways: dict[str, object]) -> None:
    wanted = [name for name, given in ways.items() if given]
    if len(wanted) > 1:
        raise errors.USAGE.error(f"{' and '.join(wanted)} cannot be combined")
    if not wanted:
        raise errors.USAGE.error(
            "no action for `backstay recover` was specified",
            next_step="to recover from a backup, add --from FILE (`backstay doctor` names the newest backup); after an interrupted "
            "recovery, add --resume or --rollback",
        )


def _refuse_strays(way: str, is_given: object, options: dict[str, object]) -> None:
    stray = next((name for name, given in options.items() if given), None)
    if stray is not None and not is_given:
        raise errors.USAGE.error(f"{stray} can only be used with {way}")
