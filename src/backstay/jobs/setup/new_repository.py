"""Creates repositories with their directories and keys, for `backstay init` and `backstay config init`."""

import os
import random
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.agent.key_custody import KeyCustody
from backstay.backups.create import init
from backstay.backups.create.init import OPERATOR_LABEL, Founded, InitOptions, new_recipient
from backstay.backups.create.kit_text import kit_text
from backstay.blobs.location import create_sftp_directory, parse_location
from backstay.crypto.key_slots import AgeIdentity, identity_of
from backstay.crypto.recovery_kit import new_kit
from backstay.durable import LocalDisk, write_durable
from backstay.durable.mounts import require_mounted
from backstay.errors.findings import Finding, Severity
from backstay.findings.repositories import STORE_KEEPS_OBJECTS
from backstay.repository.repository import open_repository
from backstay.resolve.repositories import Access, full_location, opened_destination, opened_store, state_of
from backstay.runtime import file_status
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter


@dataclass(frozen=True, slots=True)
class Keys:
    """The paths of the new key files. `operator` decrypts all backups. `recovery` maps each repository name to its copy
    of the shared recovery kit.
    """

    operator: Path
    recovery: dict[str, Path]


def make_repositories(
    repositories: Mapping[str, str],
    keys: Keys,
    access: Access,
    reporter: Reporter,
    *,
    recipients: Sequence[tuple[str, str]] = (),
    single_writer: bool = False,
) -> list[str]:
    """Create the repositories with one shared new identity and recovery kit. Each key is saved before its repository is
    created.

    Return the names of the repositories whose storage does not allow deletion.
    """
    disk, own = LocalDisk(), identity_of(os.urandom(32))
    options = InitOptions(
        writer_label=socket.gethostname() or "this host",
        recipients=((OPERATOR_LABEL, own.public), *recipients),
        kit=new_kit(os.urandom),
        single_writer=single_writer,
    )
    # Check all locations first. If a later location failed, the keys and repositories already created would block a
    # second attempt.
    for location in repositories.values() if len(repositories) > 1 else ():
        _prepare_storage(location, options, access, reporter)
    undeletable = []
    for name, location in repositories.items():

        def keep(made: Founded, kit: str, path: Path = keys.recovery[name]) -> None:
            if not file_status.exists(keys.operator):
                write_durable(disk, keys.operator, identity_text(made, own))
            write_durable(disk, path, kit.encode())
            remember_key_files([keys.operator, path], made, access)

        made = make_repository(location, options, access, reporter, keep, served=list(repositories.values()))
        undeletable += [name] if any(found.code == STORE_KEEPS_OBJECTS.code for found in made.findings) else []
    return undeletable


def remember_key_files(paths: Iterable[Path], made: Founded, access: Access) -> None:
    """Record where the key files of a new repository were written. After a grace period, `status` may warn if they are
    still on this host.
    """
    recipients = (recipient.id for recipient in made.repository.trust.recipients)
    KeyCustody(access.state_directory).remember_new(paths, recipients, made.repository.description.created)


def has_repositories(locations: Iterable[str], recipients: Iterable[str], access: Access) -> bool:
    """Check whether every location contains a repository that has these public keys as recipients. Storage errors are
    propagated.
    """
    wanted = {new_recipient("wanted", public).id for public in recipients}
    for location in locations:
        try:
            with opened_store(location, access) as store:
                present = {recipient.id for recipient in open_repository(store, ()).trust.recipients}
        except errors.RepositoryMissing, errors.StorageAbsent:
            return False
        if not wanted <= present:
            return False
    return True


def make_repository(
    location: str,
    options: InitOptions,
    access: Access,
    reporter: Reporter,
    keep: Callable[[Founded, str], None],
    *,
    served: Sequence[str] = (),
) -> Founded:
    """Create a repository. The `keep` callback must save the new keys and the recovery kit. If the callback fails, the
    repository is not created.

    The recovery kit lists the new repository's location and any additional locations in `served`.
    """
    make_directory(location, access, reporter)
    with opened_destination(location, access) as store:

        def keep_all(made: Founded) -> None:
            locations = dict.fromkeys(full_location(one, access) for one in (*served, location))
            owner = f"the backstay repository {made.repository.id}"
            keep(made, kit_text(made.kit, owner, locations, made.repository.description.created))
            state_of(access, made.repository).found(made.writer, made.repository.description.root)

        made = init.found(
            store,
            options,
            clock=SystemClock(),
            entropy=os.urandom,
            random_source=random.Random(),
            services=access.services(location),
            keep=keep_all,
        )
    report_findings(made.findings, reporter)
    return made


def report_findings(findings: Iterable[Finding], reporter: Reporter) -> None:
    """Report the findings of a storage test."""
    for finding in findings:
        if finding.severity is Severity.WARNING:
            reporter.warn(f"{finding.sentence}; {finding.remedy}", code=finding.code)
        else:
            reporter.note(finding.sentence)


def _prepare_storage(location: str, options: InitOptions, access: Access, reporter: Reporter) -> None:
    """Test the storage in advance, raising the same errors as `make_repository`. Only the directory is created."""
    make_directory(location, access, reporter)
    with opened_destination(location, access) as store:
        init.require_usable(store, options, SystemClock(), random.Random())


def identity_text(made: Founded, identity: AgeIdentity) -> bytes:
    """Return the contents of an identity file in a format that age can also read."""
    head = f"# private key for the backstay repository {made.repository.id}\n# public key: {identity.public}\n"
    return f"{head}{identity.secret}\n".encode()


def make_directory(location: str, access: Access, reporter: Reporter) -> None:
    """Create the directory `location` but not its parent, because a missing parent usually means that a disk is not mounted."""
    parsed = parse_location(location)
    if parsed.scheme == "sftp" and create_sftp_directory(parsed, access.credentials(parsed)):
        reporter.note(f"Created the directory {parsed}")
    path = Path(parsed.path)
    if parsed.scheme == "file":
        require_mounted(path, "the repository would be created")
    if parsed.scheme == "file" and not file_status.exists(path) and file_status.is_dir(path.parent):
        path.mkdir(mode=0o700)
        reporter.note(f"Created the directory {path}")
