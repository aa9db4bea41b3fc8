"""The `backstay kube audit` command, which finds problems in a cluster's stored data and suggests fixes.

The command reports unencrypted values. With --encryption-config, it also reports values that do not match the
configuration. `--remedy FILE` writes an EncryptionConfiguration with a new key and prints the steps to apply it.
"""

from datetime import datetime
from pathlib import Path
lazy import secrets

import click

from backstay import errors
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.errors import ExitStatus
from backstay.resolve.kube_settings import KubeSettings
from backstay.runtime import file_status
lazy from backstay.cli.output.findings import exit_status, findings_plain, findings_table
lazy from backstay.durable import LocalDisk, write_durable
lazy from backstay.durable.git_trees import require_outside_git
lazy from backstay.kube.audit import Terms, encryption_remedy
lazy from backstay.kube.audit.source import audited, refuse_lost_keys
lazy from backstay.kube.encryption import read_configuration
lazy from backstay.kube.objects import Objects
lazy from backstay.kube.release import Release


@own_command(
    examples="""
    backstay kube audit live
    backstay kube audit backup.db --encryption-config /etc/kubernetes/encryption.yaml
    backstay kube audit /mnt/backups@latest --target-version 1.38 -o json
    backstay kube audit live --remedy encryption.yaml --provider secretbox
    """,
    changes=True,
)
@kube_options
@click.option(
    "--target-version",
    default="",
    metavar="1.38",
    help="Check whether this Kubernetes version can read the objects. Default: the version that wrote them.",
)
@click.option("--no-past", is_flag=True, help="Check only the latest revision of each object.")
@click.option(
    "--remedy", type=click.Path(path_type=Path), metavar="FILE",
    help="Generate an EncryptionConfiguration with a new key and print the steps for applying it.",
)  # fmt: skip
@click.option(
    "--provider", type=click.Choice(["secretbox", "aesgcm", "aescbc"]), default="secretbox", show_default=True,
    help="The encryption provider to use in the EncryptionConfiguration that --remedy writes.",
)  # fmt: skip
@click.option(
    "--resource", "resources", multiple=True, metavar="TYPE", default=("secrets",), show_default=True,
    help="A resource type to encrypt in the EncryptionConfiguration that --remedy writes; may be repeated.",
)  # fmt: skip
@source_argument()
def command(
    call: Call,
    *,
    source: str,
    target_version: str,
    no_past: bool,
    remedy: Path | None,
    provider: str,
    resources: tuple[str, ...],
    kube: KubeSettings,
) -> int | None:
    """Check SOURCE for unencrypted Secrets, outdated API versions and other problems.

    The audit also reports objects whose owner is missing, keys written by other applications, objects stored under the wrong
    key and expiring certificates. Older revisions are checked as well, because anyone with a snapshot can read them. The exit
    status is 4 for errors and 3 for warnings.

    --remedy only writes a new EncryptionConfiguration and does not change the cluster. If the API server already uses an
    EncryptionConfiguration, specify it with --encryption-config so that the new file keeps the existing keys.
    """
    now = call.now()
    with kube.open(source, call.reporting) as objects:
        if remedy is not None:
            names = [
                objects.find(resource).group_resource if "*" not in resource else resource for resource in resources
            ]
            return _remedy(call, objects, remedy, names, provider, now, kube)
        target = Release.parse(target_version) if target_version else objects.release
        terms = Terms(now, target, kube.decryption())
        findings = audited(objects, terms, with_past=not no_past, progress=call.reporting.watch())
        revision, release = objects.revision, objects.release
    call.show(
        {
            "revision": revision,
            "release": str(release),
            "target": str(target),
            "findings": findings_plain(findings),
        },
        lambda: findings_table(findings) or f"no problems found at revision {revision} for Kubernetes {target}",
    )
    return exit_status(findings)


def _remedy(
    call: Call,
    objects: Objects,
    file: Path,
    resources: list[str],
    provider: str,
    now: datetime,
    kube: KubeSettings,
) -> int | None:
    kube.decryption()  # Reject an invalid EncryptionConfiguration before using it.
    present = kube.configuration()
    made = encryption_remedy(resources, provider, now, secrets.token_bytes, present=present)
    refuse_lost_keys(objects, read_configuration(made.configuration, str(file)))
    if file_status.exists(file):
        raise errors.TargetExists(
            f"`{file}` already exists", where="--remedy", next_step="specify a new file name for --remedy"
        )
    require_outside_git(file, "--remedy")
    if not call.dry_run:
        write_durable(LocalDisk(), file, made.configuration.encode())
    steps = [f"{number}. {step}" for number, step in enumerate(made.steps, 1)]
    written = (
        f"would be written to {file}"
        if call.dry_run
        else f"was written to {file}. It contains the new encryption key, so make sure that only root can read it"
    )
    call.show(
        {"file": str(file), "written": not call.dry_run, "steps": list(made.steps)},
        lambda: "\n".join([f"The configuration {written}.", "", *steps]),
    )
    return ExitStatus.OK
