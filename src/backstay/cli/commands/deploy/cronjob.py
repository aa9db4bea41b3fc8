"""`backstay deploy cronjob`: print or write the Kubernetes manifests that start `backstay run`."""

import re
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import click
from click.core import ParameterSource

from backstay import errors
from backstay.backups.agent.alert_references import resolve_receivers
from backstay.backups.deploy.alert_secret import AlertSecret, alert_secret
from backstay.backups.deploy.deployment import Deployment, cron_text
from backstay.backups.deploy.kubernetes import cronjob_objects
from backstay.backups.deploy.pod import FILES, SERVICE_USER, SYSTEM, PodOptions, SecretKey, ServiceOptions
from backstay.cli.commands.deploy.manifests import create_alerts_secret, manifest_name, manifest_text, manifests_heading
from backstay.cli.commands.deploy.output import deliver, directory_option
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import Format, chosen_file, config_option
from backstay.cli.output.reporter import Reporting
from backstay.config.parser import load
from backstay.errors.suggest import ROUTINE, suggest
from backstay.jobs.deploy.alert_files import replace_receivers, require_resolved
from backstay.jobs.deploy.deployments import deployment_of
from backstay.runtime import machine
from backstay.text.cron import first_times, longest_pause, read_schedule
from backstay.text.sizes import kubernetes_quantity
from backstay.text.values import span_text

_HISTORY_OF_KUBERNETES = timedelta(minutes=5)
IMAGE = "backstay:latest"


def secret_key(text: str, option: str) -> SecretKey | None:
    """Parse an option value of the form SECRET/KEY, or return None if it is empty. Raise `Usage` if it is malformed."""
    if not text:
        return None
    name, _, key = text.partition("/")
    if not name or not key or "/" in key:
        raise errors.Usage(f"`{text}` is not in the form SECRET/KEY", where=option)
    return SecretKey(name=name, key=key)


def checked_service(deployment: Deployment, service: ServiceOptions) -> ServiceOptions | None:
    """Validate the options for an etcd behind a Service. Return `service`, or None if etcd is not behind a Service.

    Raise `Usage` if a required file would be missing from the pods or an option would have no effect.
    """
    if not deployment.service_namespace:
        if service != ServiceOptions():
            raise errors.Usage(
                "you specified an option that applies only when etcd is accessed through a Kubernetes Service, but "
                "none of the endpoints is a Service name",
                next_step="in backstay.toml, specify the endpoint as http://SERVICE.NAMESPACE.svc:2379",
            )
        return None
    for name, path, secret in zip(("cacert", "cert", "key"), deployment.tls_files, service.tls, strict=True):
        if secret is not None and not path:
            raise _refusal(
                f"`{name}` is not set in backstay.toml",
                f"set `{name}` to the path at which the file should be mounted in the pods",
            )
        if secret is None and path and not path.startswith(f"{FILES}/"):
            raise _refusal(f"{path} would not be available in the pods", f"add --{name}-secret SECRET/KEY")
    if len(deployment.places) != bool(service.backups_claim):
        raise _refusal(
            "the PVC for backups does not match the repositories: a directory repository needs a PVC, and the PVC "
            "can be used only if there is exactly one directory repository",
            "specify the PVC with --backups-claim, or use only buckets",
        )
    for authority in deployment.authorities:
        if not authority.is_relative_to(FILES):
            raise _refusal(
                f"{authority} would not be available in the pods",
                f"add it to the Secret given in --files-secret and refer to it by its path under {FILES}",
            )
    if deployment.companions or deployment.metrics is not None:
        raise _refusal(
            "`companions`, `metrics_dir` and --metrics-dir require access to a node's file system",
            "remove these settings; to export metrics, set `push_to` in backstay.toml",
        )
    return service


def _refusal(why: str, next_step: str) -> errors.BackstayError:
    return errors.Usage(
        "cannot generate the backup CronJob for an etcd cluster that is accessed through a Service",
        why=why,
        next_step=next_step,
    )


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
    help="The backstay container image in your registry; build it with `make image`.",
)
@click.option(
    "--namespace",
    default=SYSTEM,
    show_default=True,
    metavar="NAME",
    help="The namespace for the CronJob. For any namespace other than kube-system, the manifests also create the "
    "namespace, with the `privileged` Pod Security level.",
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
    help="The key of a taint for the pods to tolerate, such as node-role.kubernetes.io/control-plane; may be repeated.",
)
@click.option(
    "--schedule",
    default="",
    metavar="CRON",
    help="A cron expression that sets when to check whether a backup is due. Default: derived from backstay.toml.",
)
@click.option(
    "--state-dir",
    default="",
    metavar="DIR",
    help="The directory on the node for the signing key and the state that backstay keeps between backups.",
)
@click.option(
    "--metrics-dir",
    default="",
    metavar="DIR",
    help="The node_exporter textfile collector directory (*.prom files) on the node; overrides `metrics_dir` in "
    "backstay.toml.",
)
@click.option(
    "--secret",
    default="",
    metavar="NAME",
    help="The Secret containing the storage credentials, if any are required. Default: the name of the CronJob.",
)
@click.option(
    "--signing-key-secret",
    default="",
    metavar="NAME",
    help="The Secret containing signing.key, the key that signs backups. Required if the key is not already in "
    "backstay's state directory on the node.",
)
@click.option(
    "--identity-secret",
    default="",
    metavar="NAME",
    help="The Secret containing operator.key, which is used to decrypt backups. Adds a CronJob that runs restore "
    "tests and deletes expired backups.",
)
@click.option(
    "--files-secret",
    default="",
    metavar="NAME",
    help=f"A Secret to mount in the pods at {FILES}, for files such as a Google Cloud key file.",
)
@click.option(
    "--account-annotation",
    multiple=True,
    metavar="KEY=VALUE",
    help="An annotation to add to the ServiceAccount, for workload identity; may be repeated.",
)
@click.option(
    "--pod-label", multiple=True, metavar="KEY=VALUE", help="An additional label for the pods; may be repeated."
)
@click.option(
    "--cluster-dns",
    is_flag=True,
    help="Use the cluster DNS so that the pods can resolve Service names. With this option, the pods cannot resolve "
    "any names while the cluster DNS is down.",
)
@click.option("--openshift", is_flag=True, help="Add the SecurityContextConstraints that the pods need on OpenShift.")
@click.option(
    "--pull-secret",
    default="",
    metavar="NAME",
    help="The Secret containing the registry credentials for pulling the image.",
)
@click.option("--memory", default="1Gi", show_default=True, metavar="SIZE", help="The container's memory limit.")
@click.option(
    "--cpu",
    default="",
    metavar="CPUS",
    help="The container's CPU limit, such as 1 or 500m, in case a namespace quota requires one.",
)
@click.option(
    "--scratch-size",
    default="16Gi",
    show_default=True,
    metavar="SIZE",
    help="The size limit of the temporary volume. A restore test needs three times the size of the etcd database.",
)
@click.option(
    "--password-secret",
    default="",
    metavar="SECRET/KEY",
    help="The Secret and key containing the password for `user` in backstay.toml.",
)
@click.option(
    "--cacert-secret",
    default="",
    metavar="SECRET/KEY",
    help="The Secret and key that contain the CA certificate (`cacert` in backstay.toml). Applies only if etcd is "
    "behind a Service.",
)
@click.option(
    "--cert-secret",
    default="",
    metavar="SECRET/KEY",
    help="The Secret and key that contain the client certificate (`cert` in backstay.toml). Applies only if etcd is "
    "behind a Service.",
)
@click.option(
    "--key-secret",
    default="",
    metavar="SECRET/KEY",
    help="The Secret and key that contain the client's private key (`key` in backstay.toml). Applies only if etcd is "
    "behind a Service.",
)
@click.option(
    "--etcd-image",
    default="",
    metavar="REF",
    help="The etcd image to use for restore tests. Applies only if etcd is behind a Service.",
)
@click.option(
    "--backups-claim",
    default="",
    metavar="NAME",
    help="The existing PVC on which to store a directory repository. Applies only if etcd is behind a Service.",
)
@click.option(
    "--storage-class",
    default="",
    metavar="NAME",
    help="The StorageClass for the PVC that stores backstay's state directory. Applies only if etcd is behind a Service.",
)
@click.option(
    "--run-as",
    type=click.IntRange(1),
    default=SERVICE_USER,
    show_default=True,
    metavar="UID",
    help="The user to run the pods as. Applies only if etcd is behind a Service.",
)
@directory_option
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
    files_secret: str,
    account_annotation: tuple[str, ...],
    pod_label: tuple[str, ...],
    cluster_dns: bool,
    openshift: bool,
    pull_secret: str,
    memory: str,
    cpu: str,
    scratch_size: str,
    password_secret: str,
    cacert_secret: str,
    cert_secret: str,
    key_secret: str,
    etcd_image: str,
    backups_claim: str,
    storage_class: str,
    run_as: int,
    directory: Path | None,
) -> None:
    """Print the manifests for an in-cluster backup CronJob, including its ServiceAccount and ConfigMap, for `kubectl apply -f -`.

    CLUSTER is the name of a cluster in backstay.toml. That file is embedded in the ConfigMap, with each webhook URL
    replaced by a reference to a Secret. The pod runs on the etcd nodes, reads the certificates from its node, and
    stores its state and local backups there.

    The command only prints the manifests and does not apply them. A comment at the top of the output shows how to
    create the Secrets that the pod needs, which are not included. If backstay.toml sets `archive` for the cluster, the
    output also includes a Deployment for continuous archiving.

    If etcd is behind a Service (http://NAME.NAMESPACE.svc:2379), the backup runs as an ordinary pod in that namespace. The pod
    complies with the `restricted` Pod Security level and mounts its files from Secrets and PVCs.
    """
    deployment = deployment_of(
        chosen_file(config), cluster, state=state_dir, metrics=metrics_dir, default_state=Path(machine.SYSTEM_STATE)
    )
    receivers = load(chosen_file(config)).receivers
    alerts = alert_secret(receivers)
    require_resolved([setting for setting in alerts.keys.values() if setting not in alerts.settings])
    deployment = replace(deployment, configuration=replace_receivers(deployment.configuration, alerts.settings))
    tls = {"--cacert-secret": cacert_secret, "--cert-secret": cert_secret, "--key-secret": key_secret}
    service = ServiceOptions(
        etcd_image=etcd_image,
        tls=tuple(secret_key(text, option) for option, text in tls.items()),
        backups_claim=backups_claim,
        storage_class=storage_class,
        user=run_as,
    )
    if password_secret:
        deployment = replace(deployment, needs_password=False)
    if deployment.service_namespace:
        signing_key_secret = signing_key_secret or f"{deployment.name}-signing"
        if click.get_current_context().get_parameter_source("namespace") is ParameterSource.DEFAULT:
            namespace = deployment.service_namespace
        if (deployment.maintains or identity_secret) and not etcd_image:
            call.reporting.warn(
                "restore tests will not be able to start etcd; add --etcd-image with the image that your etcd cluster uses"
            )
    options = PodOptions(
        image=image,
        namespace=namespace,
        node=node,
        schedule=_schedule(schedule),
        secret=secret or (deployment.name if deployment.variables else ""),
        signing_key_secret=signing_key_secret,
        pull_secret=pull_secret,
        scratch=_quantity(scratch_size, "--scratch-size"),
        memory=_quantity(memory, "--memory"),
        cpu=_cpu_limit(cpu),
        taints=tolerate,
        identity_secret=identity_secret,
        openshift=openshift,
        files_secret=files_secret,
        cluster_dns=cluster_dns,
        pod_labels=_pairs(pod_label, "--pod-label"),
        account_annotations=_pairs(account_annotation, "--account-annotation"),
        password=secret_key(password_secret, "--password-secret"),
        service=checked_service(deployment, service),
        alerts_secret=f"{deployment.name}-alerts" if alerts.keys else "",
    )
    if options.schedule:
        _report_schedule(options.schedule, deployment, call.reporting)
    _report_changes_at_risk(options, deployment, call.reporting)
    _describe_alerts(receivers, alerts, options, call.reporting)
    objects = cronjob_objects(deployment, options)
    if call.output is Format.JSON:
        call.show({"apiVersion": "v1", "kind": "List", "items": objects}, str)
        return
    documents = {manifest_name(manifest, deployment): manifest_text(manifest) for manifest in objects}
    heading = manifests_heading(deployment, options, alerts.keys)
    if directory is None:
        click.echo(f"{heading}---\n{deliver(documents, None, chr(10) + '---' + chr(10))}")
        return
    documents["cronjob.yaml"] = heading + documents["cronjob.yaml"]
    click.echo(deliver(documents, directory, ""))
    click.echo(f"\nNext: {suggest(ROUTINE, 'kubectl apply -f {}', directory)}")


def _describe_alerts(receivers: Sequence[str], alerts: AlertSecret, options: PodOptions, reporting: Reporting) -> None:
    """Explain what the pods need in order to send alerts."""
    for receiver in resolve_receivers(receivers).receivers:
        if receiver.command:
            reporting.warn(
                f"the pods can send alerts only if their image contains the executable `{receiver}`; email and "
                "webhook alerts do not require an executable"
            )
    if alerts.keys:
        create = create_alerts_secret(options, alerts.keys)
        reporting.note(f"the pods read their alert receivers from a Secret. If it does not exist yet, run `{create}`")


def _pairs(texts: tuple[str, ...], option: str) -> dict[str, str]:
    for text in texts:
        if text.find("=") < 1:
            raise errors.Usage(f"`{text}` is not in the form KEY=VALUE", where=option)
    return dict(text.split("=", 1) for text in texts)


def _schedule(text: str) -> str:
    """Convert `--schedule` to a cron expression that Kubernetes accepts. An empty value selects the default schedule.
    Raise `Usage` if the value is invalid.
    """
    try:
        return read_schedule(text) if text else ""
    except ValueError as problem:
        raise errors.Usage(
            f"`{text}` is not a valid cron schedule",
            where="--schedule",
            why=str(problem),
            next_step="omit --schedule to let backstay derive the schedule from backstay.toml",
        ) from problem


def _report_changes_at_risk(options: PodOptions, deployment: Deployment, reporting: Reporting) -> None:
    """Warn if the pods cannot archive every change even though `keep_changes` is set."""
    if deployment.unkept_changes:
        reporting.warn(deployment.unkept_changes)
    if not deployment.keeps_changes:
        return
    pause = longest_pause(options.schedule or cron_text(deployment.timer_minutes))
    at_risk = f"up to {span_text(deployment.rpo)} of changes could be lost even though `keep_changes` is enabled"
    if pause >= _HISTORY_OF_KUBERNETES:
        reporting.warn(
            f"{at_risk}, because the pods start up to {span_text(pause)} apart and Kubernetes compacts etcd's history "
            f"after {span_text(_HISTORY_OF_KUBERNETES)}; add --schedule '*/2 * * * *'"
        )
    if not (options.node or deployment.service_namespace):
        reporting.warn(
            f"if the cluster has several control-plane nodes, {at_risk}. This is because a pod that runs on a "
            "different node cannot read backstay's state directory from the previous run; add --node NAME to keep "
            "the pods on one node"
        )


def _report_schedule(schedule: str, deployment: Deployment, reporting: Reporting) -> None:
    """Explain the effect of `--schedule`, because users often read `*/35` as every 35 minutes or expect every Job to
    take a backup.
    """
    if deployment.schedule and longest_pause(schedule) <= timedelta(minutes=deployment.minutes):
        return
    if deployment.schedule:
        reporting.warn(
            f"backstay.toml schedules backups {deployment.schedule}. The --schedule option only controls how often "
            "the CronJob checks whether a backup is due. Infrequent checks delay backups and retries, so consider "
            "omitting --schedule"
        )
        return
    if times := first_times(schedule):
        reporting.note(
            f"the CronJob starts at {times} in the controller manager's time zone (usually UTC). It takes a backup "
            f"only if one is due, usually {span_text(deployment.interval)} after the previous one. To take backups at "
            "fixed times, set `schedule` in the [tiers.NAME] section of backstay.toml"
        )
    if (pause := longest_pause(schedule, deployment.interval)) > deployment.rpo:
        reporting.warn(
            f"with the schedule `{schedule}`, backups can be up to {span_text(pause)} apart, which exceeds the RPO of "
            f"{span_text(deployment.rpo)} in backstay.toml; omit --schedule so that the CronJob runs often enough"
        )


def _cpu_limit(text: str) -> str:
    """Validate the `--cpu` value. Kubernetes rejects a limit below the CPU request, which is 100m."""
    if text and not re.fullmatch(r"[1-9]\d{2,}m|[1-9]\d*(\.\d{1,3})?|0\.[1-9]\d{0,2}", text, re.ASCII):
        raise errors.Usage(
            f"`{text}` is not a valid CPU limit; the minimum is 100m",
            where="--cpu",
            next_step="specify a value such as 1, 0.5 or 500m",
        )
    return text


def _quantity(text: str, option: str) -> str:
    try:
        return kubernetes_quantity(text)
    except ValueError as problem:
        raise errors.Usage(str(problem), where=option) from problem
