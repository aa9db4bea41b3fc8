"""Format the output of `backstay deploy cronjob`: the Kubernetes objects as YAML, and the steps to complete before
`kubectl apply`.
"""

from collections.abc import Mapping

lazy import yaml

from backstay.backups.deploy.deployment import Deployment
from backstay.backups.deploy.pod import FILES, KubernetesObject, PodOptions
from backstay.errors.suggest import OWN, ROUTINE, Command, fragment, suggest
from backstay.text.file_references import POD_SECRETS, referenced_file


def manifest_name(manifest: KubernetesObject, deployment: Deployment) -> str:
    """Return the file name for a manifest, such as `cronjob.yaml` for the backup CronJob or `cronjob-maint.yaml` for
    the maintenance CronJob.
    """
    ending = manifest["metadata"]["name"].removeprefix(deployment.name) if manifest["kind"] == "CronJob" else ""
    return f"{manifest['kind'].lower()}{ending}.yaml"


def manifest_text(manifest: KubernetesObject) -> str:
    """Format a Kubernetes object as readable YAML, using block scalars for multi-line strings."""

    class Dumper(yaml.SafeDumper):
        """A local subclass, so that the custom string representer does not affect other YAML output."""

    def text(dumper: yaml.SafeDumper, value: str) -> yaml.ScalarNode:
        return dumper.represent_scalar("tag:yaml.org,2002:str", value, style="|" if "\n" in value else None)

    Dumper.add_representer(str, text)
    return yaml.dump(manifest, Dumper=Dumper, sort_keys=False, allow_unicode=True, width=120)


def manifests_heading(deployment: Deployment, options: PodOptions, alert_keys: Mapping[str, str]) -> str:
    """Return YAML comments that list the steps to complete before `kubectl apply`."""
    where = fragment("-n {}", options.namespace)
    lines = [
        f"Written by `backstay deploy cronjob` for {deployment.cluster}. Checks whether a backup is due "
        + (f"at `{options.schedule}`." if options.schedule else f"every {_minutes(deployment.timer_minutes)}.")
    ]
    if deployment.schedule:
        lines.append(f"Backups start {deployment.schedule}, according to the backup policy (tier) in the ConfigMap.")
    if not deployment.maintains and not options.identity_secret:
        lines.append(
            "These pods do not run restore tests or delete backups. To enable both, set `maintain = true` for the "
            "cluster in backstay.toml."
        )
    if options.secret:
        literals = Command("".join(fragment(" --from-literal={}=...", name) for name in deployment.variables))
        lines += [
            "First create this Secret with your storage credentials (see docs/reference/storages.md for other "
            "environment variables):",
            _create_secret(options.secret, where, literals),
        ]
    if alert_keys:
        lines += [
            "Create this Secret for the alert receivers, replacing each `...` with the corresponding `alert` entry "
            "from backstay.toml:",
            f"  {create_alerts_secret(options, alert_keys)}",
        ]
    if options.signing_key_secret:
        lines.append(_create_secret(options.signing_key_secret, where, Command(" --from-file=signing.key")))
    else:
        lines += [
            "Each repository must trust the node's signing key: on the node, run "
            f"`{suggest(OWN, 'backstay init REPO --state-dir {}', deployment.state)}` or",
            "`backstay admit`. Alternatively, share one key between all nodes with --signing-key-secret.",
        ]
    if options.identity_secret:
        lines.append(_create_secret(options.identity_secret, where, Command(" --from-file=operator.key")))
    if "gs" in deployment.credentials:
        lines.append(
            f"Provide the Google Cloud key file with --files-secret, and set GOOGLE_APPLICATION_CREDENTIALS to {FILES}/NAME."
        )
    if "sftp" in deployment.credentials:
        lines.append(
            "The image built by `make image` does not support SFTP. Add backstay's `sftp` extra to the image, or use "
            "`deploy systemd`."
        )
    if not options.node and options.service is None:
        lines.append(
            "If the cluster has several control-plane nodes, use --node to run every job on the same node; "
            "otherwise, each node starts with a full backup."
        )
    now = suggest(ROUTINE, "kubectl create job {} --from=cronjob/{} {}-now", where, deployment.name, deployment.name)
    lines.append(f"To run a job immediately:  {now}")
    return "".join(f"# {line}\n" for line in lines)


def create_alerts_secret(options: PodOptions, keys: Mapping[str, str]) -> Command:
    """Return the kubectl command that creates the Secret for the alert receivers. The command contains file paths but
    no secret values.
    """
    sources = []
    for key, setting in keys.items():
        file = referenced_file(setting)
        if file is None or file.is_relative_to(POD_SECRETS):
            sources.append(fragment(" --from-literal={}=...", key))
        else:
            sources.append(fragment(" --from-file={}={}", key, file))
    template = "kubectl create secret generic {} -n {}{}"
    return suggest(ROUTINE, template, options.alerts_secret, options.namespace, Command("".join(sources)))


def _create_secret(name: str, namespace: Command, contents: Command) -> Command:
    return suggest(ROUTINE, "  kubectl create secret generic {} {}{}", name, namespace, contents)


def _minutes(minutes: int) -> str:
    return "minute" if minutes == 1 else f"{minutes} minutes"
