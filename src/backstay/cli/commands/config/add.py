"""`backstay config add`: create an additional repository that uses the existing keys, and add it to backstay.toml."""

import os
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create.init import Founded, InitOptions, is_of_kit
from backstay.cli.commands.config.init import named_locations, warn_shared_disk
from backstay.cli.commands.init import set_up_kit_option, single_writer_option
from backstay.cli.context import Call, own_command
from backstay.cli.options.shared import chosen_file, config_option
from backstay.cli.output.next_steps import next_commands
from backstay.cli.output.tables import pairs
from backstay.config.parser import load, read
from backstay.config.template import with_repository
from backstay.durable import LocalDisk, rewrite
from backstay.durable.git_trees import require_outside_git
from backstay.errors.suggest import advice
from backstay.jobs.deploy.timer_credentials import TimerCredentials, access_to_new_location
from backstay.jobs.setup.configured_keys import setup_keys
from backstay.jobs.setup.new_repository import make_repository, remember_key_files
from backstay.resolve.change_lock import locked_directory
from backstay.resolve.clusters import host_root
from backstay.resolve.kits import kit_file_name
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import named_cluster
from backstay.resolve.secret_directory import save_secret, secret_directories, secret_directory
from backstay.resolve.storage_credentials import SOURCE, access_to_side
from backstay.runtime import file_status
from backstay.text.plural import enumerated

_BY_HAND = "add the repository to the file manually and create it with `backstay init NAME --recovery-kit FILE`"


@own_command(
    examples="""
    sudo backstay config add --to usb=/mnt/usb/etcd
    backstay config add --to cloud=s3://bucket/etcd --cluster payments --dry-run
    """,
    changes=True,
)
@config_option
@click.option(
    "--to",
    "target",
    required=True,
    metavar="[NAME=]REPO",
    help="The location of the new repository: a directory, s3://..., az://..., gs://... or sftp://...",
)
@click.option("--cluster", default="", metavar="NAME", help="The cluster to use, if backstay.toml defines several.")
@click.option(
    "--keys",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The directory for the new recovery kit. By default, the kit is saved next to backstay.toml. If that "
    "location is in a Git working tree, backstay's state directory is used instead.",
)
@set_up_kit_option
@single_writer_option
def command(
    call: Call, *, config: str, target: str, cluster: str, keys: Path | None, root_key: Path | None, single_writer: bool
) -> None:
    """Create an additional repository and add it to backstay.toml, so that future backups are also stored there.

    The new repository uses the same keys as the cluster's first repository, such as operator.key and the recovery kit.
    You need these keys on this host only if the recovery kit has been replaced. The command rewrites the recovery kit
    to include the new location, or writes an additional kit if the existing one is not available. Run the command on a
    host that takes backups. Each repository can have different storage credentials, which are saved in
    /etc/backstay/backstay-CLUSTER.env for the systemd timer.
    """
    given_file = chosen_file(config)
    file = given_file.resolve()
    configuration = load(file)
    chosen = named_cluster(configuration, cluster, file)
    ((name, location),) = named_locations([target], configuration.repositories).items()
    access = Access.from_arguments((), call.environment).of(configuration)
    if keys is not None:
        require_outside_git(keys, "--keys")
    directory = (keys or secret_directory(file, access.state_directory)).absolute()
    searched = [directory] if keys else secret_directories(file, access.state_directory)
    of_others = access
    for other in chosen.places.values():
        of_others = access_to_side(of_others, SOURCE, other, location)
    existing = setup_keys(chosen.repositories, of_others, call.reporting, root_key, searched)
    if existing is None:
        raise errors.KeyUnavailable(
            "cannot reuse the existing keys, because backstay could not reach any encrypted repository where this "
            f"user stores backups of `{chosen.name}`",
            next_step=advice(
                "run the command with sudo on a host that takes backups. Alternatively, {}", advice(_BY_HAND)
            ),
        )
    model = existing.model
    text = _extended_text(file, chosen.name, name, location, model.identity)
    kit = directory / kit_file_name(name)
    if file_status.exists(kit):
        raise errors.TargetExists(
            f"the key file `{kit}` already exists and will not be overwritten",
            next_step="specify a different name with `--to NAME=REPO`, or a different directory with --keys",
        )

    def save_kit(made: Founded, kit_text: str) -> None:
        save_secret(kit, kit_text, access.state_directory)
        remember_key_files([kit], made, access)

    labels = [recipient.label for recipient in existing.recipients if not is_of_kit(recipient)]
    rows = [
        ("Would add" if call.dry_run else "Added", f"{name} at {location}"),
        ("Encrypted to", f"the keys of {model.name}: {enumerated([*labels, 'the recovery kit'])}"),
    ]
    ending = "No files were written."
    if not call.dry_run:
        options = InitOptions(writer_label=existing.host_label or "this host", single_writer=single_writer)
        extended = read(text.encode()).require(str(file))
        access = access_to_new_location(access, extended, extended.clusters[chosen.name], name)
        credentials = TimerCredentials(file, extended, extended.clusters[chosen.name], access)
        if (conflict := credentials.conflict()) is not None:
            raise conflict
        make_repository(
            location, existing.applied_to(options), access, call.reporting, save_kit, served=existing.served
        )
        # Save the credentials first, because the timer starts using the new repository as soon as it is configured.
        credentials.save(call.reporting)
        # Read the file again, because an editor or `copy --switch` may have changed it in the meantime.
        with locked_directory(file.parent):
            rewrite(LocalDisk(), file, _extended_text(file, chosen.name, name, location, model.identity).encode())
        warn_shared_disk({name: location}, host_root(call.environment), call.reporting)
        rows.append(("Move off host", f"{kit} is your emergency recovery kit: print it and store it securely"))
        ending = "\n  ".join(["Next:", *next_commands(given_file, chosen.name, credentials.unsaved)])
    result = {
        "file": str(file),
        "name": name,
        "location": location,
        "recipients": labels,
        "recovery_kit": str(kit),
        "written": not call.dry_run,
    }
    call.show(result, lambda: f"{pairs(rows)}\n\n{ending}")


def _extended_text(file: Path, cluster: str, name: str, location: str, identity: Path | None) -> str:
    """Return the contents of `file` with the new repository added. Raise `Usage` if the file cannot be edited, so that
    the caller can fail before creating the repository.
    """
    if not os.access(file.parent, os.W_OK):
        raise errors.Usage(f"you do not have permission to modify `{file}`", next_step="run the command with sudo")
    try:
        text = with_repository(file.read_bytes().decode("utf-8-sig"), cluster, name, location, str(identity or ""))
    except ValueError as problem:
        raise errors.Usage(f"backstay cannot edit `{file}`", why=str(problem), next_step=advice(_BY_HAND)) from problem
    if mistakes := read(text.encode()).mistakes:
        raise errors.Usage(f"`{name}` cannot be added", why=mistakes[0].problem, next_step=mistakes[0].suggestion)
    return text
