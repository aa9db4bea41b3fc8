"""`backstay deploy cronjob` and `systemd`: print or write manifests or units that start `backstay run`.

Nothing is applied, except by `deploy systemd --start`.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

import click

from backstay import errors
from backstay.assembly.deployments import deployment_of, host_path
from backstay.cli.call import Call, own_command
from backstay.cli.options.shared import Format, chosen_file, config_option
from backstay.cli.render.manifests import manifest_name, manifest_text, manifests_heading
from backstay.cli.reporting import Reporting
from backstay.cli.serve.plan import program_of
from backstay.config.reading import load
from backstay.deploy.deployment import Deployment
from backstay.deploy.kubernetes import cronjob_objects
from backstay.deploy.pod import SYSTEM, PodOptions
from backstay.deploy.systemd import systemd_units
from backstay.durable import LocalDisk, write_durable
from backstay.formats.schedules import first_times, longest_pause, read_schedule
from backstay.formats.sizes import kubernetes_quantity
from backstay.suggest import arguments, suggest
from backstay.values import span_text

_FILE_MODE = 0o644


def _deliver(documents: Mapping[str, str], directory: Path | None, separator: str) -> str:
    """The text to print: the documents, or the paths of their files. Raises `TARGET_EXISTS` before it writes the first file."""
    if directory is None:
        return separator.join(text.removesuffix("\n") for text in documents.values())
    for name in documents:
        if (directory / name).exists():
            raise errors.TARGET_EXISTS.error(f"`{directory / name}` exists", where=str(directory / name))
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in documents.items():
        write_durable(LocalDisk(), directory / name, text.encode(), mode=_FILE_MODE)
    return "\n".join(str(directory / name) for name in documents)


_directory_option = click.option(
    "--to",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="Write the files into DIR instead of printing them.",
)


IMAGE = "backstay:latest"


@own_command(
    examples="""
    backstay deploy cronjob payments-fra --image registry.example/backstay:0.1.0
    backstay deploy cronjob payments-fra --node control-plane-1 --to manifests/
    backstay deploy cronjob payments-fra --namespace backstay --metrics-dir /var/lib/node_exporter -o json
    """
)
@config_option
@click.option(
    "--image",
    default=IMAGE,
    show_default=True,
    metavar="REF",
    help="The container image of backstay in your registry; `make image` builds the image.",
)
@click.option(
    "--namespace",
    default=SYSTEM,
    show_default=True,
    metavar="NAME",
    help="The namespace of the CronJob. Unless NAME is kube-system, the manifests create this namespace, with the Pod "
    "Security level `privileged`.",
)
@click.option(
    "--node",
    default="",
    metavar="NAME",
    help="Run backups only on this node, so that every run uses the same state directory.",
)
@click.option(
    "--tolerate",
    multiple=True,
    metavar="TAINT",
    help="The key of a taint that the pods tolerate, such as node-role.kubernetes.io/control-plane; repeatable.",
)
@click.option(
    "--schedule",
    default="",
    metavar="CRON",
    help="When to check whether a backup is due, in the format of cron; by default computed from the tier of the cluster.",
)
@click.option(
    "--state-dir",
    default="",
    metavar="DIR",
    help="The directory on the node for the signing key and for the state that backstay keeps between backups.",
)
@click.option(
    "--metrics-dir",
    default="",
    metavar="DIR",
    help="The directory on the node in which node_exporter looks for *.prom files; backstay writes its metrics there.",
)
@click.option(
    "--secret",
    default="",
    metavar="NAME",
    help="The Secret with the credentials for the storages, if they need any; by default named like the CronJob.",
)
@click.option(
    "--signing-key-secret",
    default="",
    metavar="NAME",
    help="The Secret with the file signing.key, which signs backups; needed if the state directory has no such file.",
)
@click.option(
    "--identity-secret",
    default="",
    metavar="NAME",
    help="The Secret with the file operator.key, which decrypts backups. Adds a CronJob that tests restores and deletes "
    "expired backups.",
)
@click.option("--openshift", is_flag=True, help="Add the SecurityContextConstraints that the pods need on OpenShift.")
@click.option(
    "--pull-secret", default="", metavar="NAME", help="The Secret with the registry credentials to pull the image."
)
@click.option("--memory", default="1Gi", show_default=True, metavar="SIZE", help="The memory limit of the container.")
@click.option(
    "--scratch-size",
    default="16Gi",
    show_default=True,
    metavar="SIZE",
    help="The size limit of the temporary volume, which must have room for one snapshot of etcd.",
)
@_directory_option
@click.argument("cluster", required=False, default="", metavar="[CLUSTER]")
def cronjob(
    call: Call,
    *,
    cluster: str,
    config: str,
    image: str,
    namespace: str,
    node: str,
    tolerate: tuple[str, ...],
    schedule: str,
    state_dir: str,
    metrics_dir: str,
    secret: str,
    signing_key_secret: str,
    identity_secret: str,
    openshift: bool,
    pull_secret: str,
    memory: str,
    scratch_size: str,
    directory: Path | None,
) -> None:
    """Print a CronJob that backs up the cluster from inside, with its ServiceAccount and ConfigMap, for `kubectl apply -f -`.

    CLUSTER is a cluster in backstay.toml; the whole file goes into the ConfigMap. The pod runs on the nodes of etcd. It reads the
    certificates from the host, and keeps its state and local copies there. The command creates no Secret: the first lines of the
    output show how to create it. Nothing is applied. If the tier of the cluster has an archive, a Deployment writes it.
    """
    deployment = deployment_of(chosen_file(config), cluster, state=state_dir, metrics=metrics_dir)
    options = PodOptions(
        image,
        namespace,
        node,
        _schedule(schedule),
        secret or (deployment.name if deployment.variables else ""),
        signing_key_secret,
        pull_secret,
        _quantity(scratch_size, "--scratch-size"),
        _quantity(memory, "--memory"),
        tolerate,
        identity_secret,
        openshift,
    )
    if options.schedule:
        _tell_schedule(options.schedule, deployment, call.reporting)
    if (alert := load(chosen_file(config)).alert).startswith("/"):
        call.reporting.warn(
            f"the pods can send alerts only if their image has the program `{alert.split()[0]}`; a mail or a web hook needs none"
        )
    objects = cronjob_objects(deployment, options)
    if call.output is Format.JSON:
        call.show({"apiVersion": "v1", "kind": "List", "items": objects}, str)
        return
    documents = {manifest_name(manifest, deployment): manifest_text(manifest) for manifest in objects}
    heading = manifests_heading(deployment, options)
    if directory is None:
        click.echo(f"{heading}---\n{_deliver(documents, None, chr(10) + '---' + chr(10))}")
        return
    documents["cronjob.yaml"] = heading + documents["cronjob.yaml"]
    click.echo(_deliver(documents, directory, ""))
    click.echo(f"\nNext: {suggest('kubectl apply -f {}', directory)}")


def _schedule(text: str) -> str:
    """A schedule that Kubernetes accepts; empty for the schedule of the tier. Raises `USAGE`."""
    try:
        return read_schedule(text) if text else ""
    except ValueError as problem:
        raise errors.USAGE.error(
            f"`{text}` is not a schedule of cron",
            where="--schedule",
            why=str(problem),
            next_step="leave out --schedule: then the CronJob starts as often as the tier of the cluster needs it",
        ) from problem


def _tell_schedule(schedule: str, deployment: Deployment, reporting: Reporting) -> None:
    """Say what a schedule means: many read `*/35` as every 35 minutes, or expect a backup at every start."""
    if times := first_times(schedule):
        reporting.note(
            f"the CronJob starts at {times} in the time zone of the controller manager, which is usually UTC. It makes a backup "
            f"only if the last one is at least {span_text(deployment.interval)} old; `every` in the tier changes this time"
        )
    if (pause := longest_pause(schedule, deployment.interval)) > deployment.rpo:
        reporting.warn(
            f"with the schedule `{schedule}`, {span_text(pause)} can pass between two backups, but the tier of the cluster "
            f"promises to lose at most {span_text(deployment.rpo)}; without --schedule, the CronJob starts often enough"
        )


def _quantity(text: str, option: str) -> str:
    try:
        return kubernetes_quantity(text)
    except ValueError as problem:
        raise errors.USAGE.error(str(problem), where=option) from problem


@own_command(
    examples="""
    sudo backstay deploy systemd --start
    backstay deploy systemd payments-fra --to units/
    backstay deploy systemd payments-fra --program /usr/bin/backstay --metrics-dir /var/lib/node_exporter
    # on the host that may read backups
    backstay deploy systemd payments-fra --identity /etc/backstay/operator.key --to units/
    """,
    changes=True,
)
@config_option
@click.option(
    "--program",
    default="",
    metavar="FILE",
    help="The path of the backstay program on the target host; by default the same path as on this host.",
)
@click.option(
    "--installed-config",
    default="",
    metavar="FILE",
    help="The path of backstay.toml on the target host; by default the same path as on this host.",
)
@click.option(
    "--state-dir",
    default="",
    metavar="DIR",
    help="The directory on the target host for the signing key and for the state that backstay keeps between backups.",
)
@click.option(
    "--metrics-dir",
    default="",
    metavar="DIR",
    help="The directory on the target host in which node_exporter looks for *.prom files; backstay writes "
    "its metrics there.",
)
@click.option(
    "--identity",
    default="",
    metavar="FILE",
    help="The private key on the target host that decrypts backups. Adds systemd units that test restores "
    "and delete expired backups.",
)
@click.option(
    "--start",
    is_flag=True,
    help="Install the units on this host, make the first backup with them, and start the timer for all later ones.",
)
@_directory_option
@click.argument("cluster", required=False, default="", metavar="[CLUSTER]")
def systemd(
    call: Call,
    *,
    cluster: str,
    config: str,
    program: str,
    installed_config: str,
    state_dir: str,
    metrics_dir: str,
    identity: str,
    start: bool,
    directory: Path | None,
) -> None:
    """Print a systemd service and timer that back up CLUSTER of backstay.toml. With --start, install and start them.

    Keys of object stores come from /etc/backstay/backstay-CLUSTER.env, which only root can read. If this file does not exist,
    --start writes it from the variables of this shell. If the tier of the cluster has an archive, another service writes it.
    """
    deployment = deployment_of(chosen_file(config), cluster, state=state_dir, metrics=metrics_dir)
    words = (program,) if program else program_of(sys.argv, sys.executable)
    if program:
        host_path(program, "--program")
    config_path = host_path(installed_config, "--installed-config") if installed_config else _here(config)
    units = systemd_units(
        deployment, words, configuration=config_path, identity=host_path(identity, "--identity") if identity else None
    )
    if start and not call.dry_run:
        from backstay.cli.starting import start_units

        once = [*words, "run", "--once", "--cluster", deployment.cluster, "--config", str(config_path)]
        start_units(call, deployment, units, directory, once)
        return
    if call.output is not Format.TABLE:
        call.show(units, str)
        return
    if directory is None or call.dry_run:
        click.echo(_deliver({name: f"# --- {name}\n{text}" for name, text in units.items()}, None, "\n\n"))
        return
    click.echo(_deliver(units, directory, ""))
    started = arguments(name for name, text in units.items() if "[Install]" in text)
    click.echo(f"\nNext: {suggest('systemctl daemon-reload && systemctl enable --now {}', started)}")


def _here(config: str) -> PurePosixPath:
    return PurePosixPath(chosen_file(config).absolute())
