"""The `backstay init` command, which creates a repository and its keys."""

import os
import socket
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create import init
from backstay.backups.create.init import Founded, InitOptions
from backstay.blobs.location import parse_location
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.options.shared import Format, switch_option
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs
from backstay.crypto.key_slots import identity_of
from backstay.durable import LocalDisk, write_durable
from backstay.durable.git_trees import require_outside_git
from backstay.errors.suggest import OWN, advice, suggest
from backstay.jobs.setup.configured_keys import public_keys, setup_keys
from backstay.jobs.setup.kit_locations import add_to_kit
from backstay.jobs.setup.new_repository import identity_text, make_repository, remember_key_files
from backstay.resolve.key_files import is_lasting
from backstay.resolve.kits import read_kit_file
from backstay.resolve.repositories import full_location
from backstay.resolve.secret_directory import secret_directories
from backstay.runtime import file_status

recipient_option = click.option(
    "--recipient",
    multiple=True,
    metavar="[LABEL=]AGE1...",
    help="A public key to encrypt the backups to: age1..., vault:https://HOST/MOUNT/KEY or aws-kms:ARN; may be repeated.",
)
set_up_kit_option = click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="An existing recovery kit to reuse for the new repository. Specify the kit that the other repositories in "
    "backstay.toml use.",
)
single_writer_option = switch_option(
    "--single-writer",
    help="Confirm that only one host will ever write to the repository; required if the storage backend cannot "
    "prevent files from being overwritten.",
)


@repository_command(
    examples="""
    backstay init /mnt/backups --new-identity operator.key --recovery-kit recovery.txt
    backstay init s3://bucket/etcd --recipient ops=age1... --recipient audit=age1...
    backstay init s3://bucket/etcd --recipient vault=vault:https://vault.example.org:8200/transit/backstay
    backstay init /mnt/backups --recipient ops=age1... --offline-recipient safe=age1...
    backstay init /mnt/backups --plaintext
    """,
    changes=True,
)
@recipient_option
@click.option(
    "--offline-recipient",
    multiple=True,
    metavar="[LABEL=]AGE1...",
    help="The public key of an emergency key pair whose private key you keep offline. By default, backstay generates "
    "this key pair.",
)
@click.option(
    "--new-identity",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Generate a key pair that can decrypt the backups, and write the private key to FILE.",
)
@click.option(
    "--recovery-kit",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Write the recovery kit (the emergency private keys) to FILE instead of printing it.",
)
@set_up_kit_option
@click.option(
    "--writer", default="", metavar="LABEL", help="The name of this host in the repository. Default: the hostname."
)
@switch_option(
    "--plaintext",
    help="Disable encryption. Anyone with read access to the storage can then read the backups, which may contain "
    "unencrypted Secrets.",
)
@single_writer_option
def command(
    call: RepositoryCall,
    *,
    recipient: tuple[str, ...],
    offline_recipient: tuple[str, ...],
    new_identity: Path | None,
    recovery_kit: Path | None,
    root_key: Path | None,
    writer: str,
    plaintext: bool,
    single_writer: bool,
) -> None:
    """Create a repository at REPO, which can be a directory or an s3://, az://, gs:// or sftp:// URL. The location must
    be empty. The directory is created if necessary, but its parent must already exist. Buckets are not created
    automatically.

    Backups are encrypted to at least two keys (recipients), so you can still restore if you lose one. One of the keys
    is kept offline. The recovery kit is shown only once: print it and store it in a safe place. If REPO is the name of
    a repository in backstay.toml, the key configured for that repository becomes a recipient.

    For scheduled backups, use `backstay config init`, which also creates the repositories, or `backstay config add`.
    """
    parse_location(call.location)  # Report an invalid location before any other error.
    if plaintext and (recipient or offline_recipient or new_identity or call.access.passphrase):
        raise errors.Usage(
            "--plaintext cannot be combined with --recipient, --offline-recipient, --new-identity or --passphrase",
            why="--plaintext stores the backups without encryption",
            next_step="to encrypt the backups, omit --plaintext",
        )
    own = identity_of(os.urandom(32)) if new_identity is not None else None
    recipients = labelled_recipients(recipient)
    if own is not None:
        recipients.append((new_identity.stem if new_identity is not None else "", own.public))
    options = InitOptions(
        writer or socket.gethostname() or "this host",
        tuple(recipients),
        tuple(_labelled(text, f"offline-{number}") for number, text in enumerate(offline_recipient, 1)),
        call.access.passphrase,
        plaintext,
        single_writer,
    )
    if not plaintext:
        options = _with_existing_keys(options, call, root_key, has_label=bool(writer))
    given_kit = None if root_key is None else read_kit_file(root_key)
    if given_kit is not None:
        options = replace(options, kit=given_kit.keys)
    planned, _ = init.planned_recipients(options, os.urandom)
    _check_key_files({"--new-identity": new_identity, "--recovery-kit": recovery_kit})
    if call.dry_run:
        plan: dict[str, Plain] = {
            "repository": call.location,
            "encryption": "plaintext" if plaintext else "sealed",
            "recipients": [
                {"label": trusted_recipient.label, "offline": trusted_recipient.offline}
                for trusted_recipient in planned
            ],
        }
        call.show(plan, lambda: f"Would create a repository at {call.location} for {len(planned)} recipients")
        return

    def keep(made: Founded, kit: str) -> None:
        """Save or print the keys. This happens before the repository is created, because a repository is unusable
        without its keys.
        """
        disk = LocalDisk()
        if own is not None and new_identity is not None:
            write_durable(disk, new_identity, identity_text(made, own))
        if recovery_kit is not None:
            write_durable(disk, recovery_kit, kit.encode())
        else:
            # A kit passed with --root-key is not printed because the user already has it.
            _print_made(made, call, kit if root_key is None else "")
        remember_key_files(filter(None, (new_identity, recovery_kit)), made, call.access)

    try:
        served = () if given_kit is None else given_kit.locations
        made = make_repository(call.location, options, call.access, call.reporting, keep, served=served)
    except BaseException:
        for path in filter(None, (new_identity, recovery_kit)):
            if file_status.exists(path):
                call.reporting.warn(
                    f"backstay wrote private keys to `{path}` before the error occurred. The repository may have been "
                    "created anyway, in which case you need these keys. Delete the file only if "
                    f"`{suggest(OWN, 'backstay list {}', call.location)}` reports that the repository does not exist"
                )
        raise
    if given_kit is not None and recovery_kit is None:
        add_to_kit(given_kit, full_location(call.location, call.access), call.reporting)
    if plaintext:
        call.reporting.warn("backups in this repository are NOT encrypted")
    if recovery_kit is not None:
        _print_made(made, call)
    if written := [str(path) for path in (new_identity, recovery_kit) if path is not None]:
        call.reporting.note(f"move these private keys to another machine: {', '.join(written)}")


def _check_key_files(files: Mapping[str, Path | None]) -> None:
    for option, path in files.items():
        if path is None:
            continue
        if file_status.exists(path):
            raise errors.TargetExists(f"`{path}` already exists", where=str(path))
        require_outside_git(path, option)


def _with_existing_keys(
    options: InitOptions, call: RepositoryCall, root_key: Path | None, *, has_label: bool
) -> InitOptions:
    """Choose which existing keys will be able to decrypt a new repository.

    The key that backstay.toml configures for this repository is always included if it exists. The keys from --identity
    are included unless the user specified an online recipient. If this leaves no keys, the existing setup's keys are
    reused.
    """
    named = call.access.named
    has_recipients = bool(options.recipients or options.passphrase)
    files = [] if has_recipients else [Path(name) for name in call.access.identity_files]
    if named is not None and named.entry.identity is not None and file_status.exists(named.entry.identity):
        files.append(named.entry.identity)
    for file in files:
        given = {public: label for label, public in (*options.recipients, *options.offline_recipients)}
        keys = public_keys(file)
        if given.keys().isdisjoint(keys):
            stem = file.stem if is_lasting(str(file)) else "operator"
            label = f"{stem}-{len(given) + 1}" if stem in (*given.values(), init.RECOVERY_LABEL) else stem
            options = replace(options, recipients=(*options.recipients, (label, keys[0])))
            call.reporting.note(f"{file} will be able to decrypt this repository")
    if has_recipients or files:
        return options
    return _with_keys_of_setup(options, call, root_key, has_label=has_label)


def _with_keys_of_setup(
    options: InitOptions, call: RepositoryCall, root_key: Path | None, *, has_label: bool
) -> InitOptions:
    """Reuse the keys of the cluster's other repositories, or of the repository that previously existed at this location."""
    if (named := call.access.named) is None:
        return options
    clusters = named.configuration.clusters_of(named.entry.name)
    others = [entry for cluster in clusters for entry in cluster.repositories if entry != named.entry]
    models = others if len(clusters) == 1 else ()
    directories = secret_directories(named.file, call.access.state_directory)
    existing = setup_keys(models, call.access, call.reporting, root_key, directories, lost=named.entry)
    if existing is None:
        return options
    call.reporting.note(f"this repository will use the same keys as {existing.model.name}")
    return existing.applied_to(options if has_label else replace(options, writer_label=existing.host_label))


def _print_made(made: Founded, call: RepositoryCall, kit: str = "") -> None:
    """Print a summary of the new repository, followed by the recovery kit if `kit` is not empty. Raise `OSError` if
    printing fails.
    """
    data = as_data(made)
    if kit:
        data["recovery_kit"] = kit
    call.show(data, lambda: _as_text(made, call.location, str(call.state(made.repository).directory)))
    if kit and call.output is Format.TABLE:
        click.echo(f"\nRecovery kit (shown only once):\n\n{kit}", nl=False)
    sys.stdout.flush()


def as_data(made: Founded) -> dict[str, Plain]:
    """Describe the new repository for JSON and YAML output, without any secrets."""
    repository = made.repository
    return {
        "repository": repository.id,
        "encryption": repository.description.encryption.value,
        "root": list(repository.description.root),
        "writers": [{"label": writer.label, "key": writer.key} for writer in repository.trust.writers],
        "recipients": [
            {"label": recipient.label, "id": recipient.id, "public": recipient.public, "offline": recipient.offline}
            for recipient in repository.trust.recipients
        ],
    }


def _as_text(made: Founded, location: str, state: str) -> str:
    repository = made.repository
    head = pairs(
        [
            ("Repository", repository.id),
            ("Location", location),
            (
                "Encryption",
                "on" if repository.is_sealed else "NONE: anyone with access to the storage can read all backups",
            ),
            ("This host", f"signs with key {made.writer.public[:16]}..., stored in {state}"),
        ]
    )
    if not repository.is_sealed:
        return head
    rows = [
        (recipient.label, "offline" if recipient.offline else "", recipient.public)
        for recipient in repository.trust.recipients
    ]
    return f"{head}\n\n{columns(('RECIPIENT', '', 'KEY'), rows)}"


def labelled_recipients(texts: tuple[str, ...]) -> list[tuple[str, str]]:
    """Parse the --recipient values into (label, public key) pairs."""
    return [_labelled(text, f"recipient-{number}") for number, text in enumerate(texts, 1)]


def _labelled(text: str, default: str) -> tuple[str, str]:
    label, separator, public = text.rpartition("=")
    if not separator or not label:
        label, public = default, text
    if os.path.isfile(public):
        raise errors.RecipientInvalid(
            f"`{public}` is a file, but a recipient must be a public key",
            next_step=advice(
                "specify the public key itself (age1...); to use a private key file, run `backstay init REPO --identity FILE`"
            ),
        )
    return label, public
