"""The `backstay recipient test` command, which checks that the given private keys can decrypt the backups and records
the result with a timestamp.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import click

from backstay import errors
from backstay.backups.agent.key_custody import KeyCustody
from backstay.backups.companions.recovery_kit import second_key_findings
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.copies import warn_of_failures
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.crypto.key_slots import SlotIdentity
from backstay.crypto.signatures import SigningKey
from backstay.errors import ExitStatus
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.recipient_proofs import (
    EpochProof,
    KeyProof,
    RecipientProof,
    last_proven,
    prove,
    put_proof,
)
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.resolve.key_files import PASTED, STANDARD_INPUT, is_standard_input
from backstay.resolve.kits import read_kit_file
from backstay.resolve.repositories import Access, asked_identities, state_of


@repository_command(
    examples="""
    backstay recipient test --identity recovery.txt
    sudo backstay recipient test --identity -
    backstay recipient test /mnt/backups --identity recovery.txt --root-key recovery.txt
    backstay recipient test s3://bucket/etcd --identity kms --dry-run
    """,
    changes=True,
)
@click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="The recovery kit to use for signing the test result. It is used only if this host does not have a signing "
    "key that REPO trusts.",
)
@copies_argument()
def command(call: RepositoryCall, *, root_key: Path | None) -> int:
    """Test that the given private keys can decrypt the backups in every repository, or only in REPO. Use this, for example, to
    confirm that a printed recovery kit still works.

    The command tests one backup from each day. Unless you specify --dry-run, the result is stored with its date and shown by
    `recipient list` and `kit`. The exit status is 7 if any of the given key files cannot decrypt a backup. If a secondary
    repository is unreachable or uses different keys, the command only prints a warning.

    To clear the `keys-on-host` warning, test a copy of the keys: run this command on another machine, or use `--identity -` and
    paste or pipe in the copy.
    """
    copies = call.all_copies()
    tests = copies.run_in_repositories(
        lambda place: _test(call, place.repository, copies.access_to(place.name), root_key)
    )
    first = next(iter(tests.values()))
    foreign = [name for name in first.foreign if all(name in test.foreign for test in tests.values())]
    for name in foreign:
        call.reporting.warn(
            f"{name} cannot decrypt any backups, because it does not match any recipient of this repository"
        )
    call.show(_as_data(first), lambda: _table(tests))
    warn_of_failures(copies, call.reporting, "was not tested")
    if (problem := copies.failures.get(copies.names[0])) and not isinstance(problem, errors.KeyUnavailable):
        raise problem
    epochs = (epoch for test in tests.values() for _, found in test.tried for epoch in found)
    return ExitStatus.OK if not foreign and all(epoch.opened for epoch in epochs) else ExitStatus.KEY_OR_PERMISSION


class _Test(NamedTuple):
    """The key test result for one repository. `foreign` lists the given key files that do not match any of its recipients."""

    tried: list[tuple[TrustedRecipient, list[EpochProof]]]
    foreign: list[str]
    is_recorded: bool


def _test(call: RepositoryCall, opened: Repository, access: Access, root_key: Path | None) -> _Test:
    catalogue = read_catalogue(opened)
    found = owners(opened, (*access.identities(), *asked_identities(access, opened)))
    tried = [(recipient, prove(opened, catalogue, recipient, identities)) for recipient, identities in found]
    for newest in {point.cluster: point for point in catalogue.points}.values():
        # Ignore errors here because the result table already shows keys that cannot decrypt the backup.
        with suppress(errors.BackstayError):
            for finding in second_key_findings(newest.cluster, companions_of(PointReader(opened, newest))):
                call.reporting.note(finding.sentence, code=finding.code)
    proof = KeyProof(call.now(), tuple(_summary(recipient, epochs) for recipient, epochs in tried if epochs))
    is_recorded = not call.dry_run and bool(proof.recipients) and _store(call, opened, proof, access, root_key)
    if not call.dry_run:
        _remember_piped_copies(proof, opened, access)
    return _Test(tried, _foreign_files(opened, access), is_recorded)


def _remember_piped_copies(proof: KeyProof, opened: Repository, access: Access) -> None:
    """Record which private keys passed the test after being pasted or piped in, because this shows that a copy of the
    key exists outside this host.

    Nothing is recorded if standard input is redirected from one of this host's own key files.
    """
    custody = KeyCustody(access.state_directory)
    piped = [
        identities for name, identities in access.identities_by_file().items() if name in (*STANDARD_INPUT, PASTED)
    ]
    if not piped or any(is_standard_input(file.path) for file in custody.files()):
        return
    publics = {identity.public for identity in piped[0]}
    copies = {recipient.id for recipient in opened.trust.recipients if recipient.public in publics}
    custody.remember_tested(copies.intersection(last_proven([proof])))


def _store(call: RepositoryCall, opened: Repository, proof: KeyProof, access: Access, root_key: Path | None) -> bool:
    """Sign the test result and store it in the repository. Return whether it was stored."""
    key = _signing_key(opened, access, root_key)
    if key is None:
        call.reporting.note(
            "the test result was not stored because the repository does not trust this host; to store it, rerun the "
            "test with --root-key FILE"
        )
        return False
    try:
        put_proof(opened, proof, key, os.urandom)
    except errors.BackstayError as problem:
        # A storage error, such as a full disk, must not prevent the result from being shown.
        call.reporting.warn(f"the test result was not stored in the repository: {problem}")
        return False
    return True


def _as_data(test: _Test) -> dict[str, Plain]:
    return {"recipients": [_plain(recipient, epochs) for recipient, epochs in test.tried], "recorded": test.is_recorded}


def owners(
    repository: Repository, identities: Sequence[SlotIdentity]
) -> list[tuple[TrustedRecipient, list[SlotIdentity]]]:
    """Return each recipient that matches one or more of `identities`, paired with the matching identities.

    Raise `KeyUnavailable` if the repository is encrypted and no recipient matches.
    """
    found = [
        (recipient, [identity for identity in identities if identity.public == recipient.public])
        for recipient in repository.trust.recipients
    ]
    found = [result for result in found if result[1]]
    if not found and repository.is_sealed:
        raise errors.KeyUnavailable(
            "none of the given identities (private keys) belongs to a recipient of this repository",
            where=repository.store.location,
        )
    return found


def _foreign_files(repository: Repository, access: Access) -> list[str]:
    """Return the given key files that do not contain a key for any recipient, or an empty list if the repository is not
    encrypted. A file may also contain keys for other repositories.
    """
    recipients = {recipient.public for recipient in repository.trust.recipients}
    return [
        name
        for name, identities in access.identities_by_file().items()
        if repository.is_sealed and recipients.isdisjoint(identity.public for identity in identities)
    ]


def _signing_key(repository: Repository, access: Access, root_key: Path | None) -> SigningKey | None:
    """Return the key with which to sign the test result. Use the host's signing key if the repository trusts it, and
    otherwise the repository's root key. Return None if neither is available.

    A result signed with the root key therefore shows that the test ran on a machine that is not a trusted backup host.
    """
    root = None if root_key is None else read_kit_file(root_key).keys.root
    state = state_of(access, repository)
    key = state.signing_key() if state.has_signing_key() else None
    writer = repository.trust.writer(key.public) if key is not None else None
    return key if writer is not None and writer.revoked is None else root


def _summary(recipient: TrustedRecipient, epochs: list[EpochProof]) -> RecipientProof:
    return RecipientProof(recipient.id, sum(epoch.opened for epoch in epochs), len(epochs))


def _plain(recipient: TrustedRecipient, epochs: list[EpochProof]) -> dict[str, Plain]:
    return {
        "label": recipient.label,
        "id": recipient.id,
        "type": recipient.type,
        "epochs": len(epochs),
        "opened": sum(epoch.opened for epoch in epochs),
        "failures": [{"epoch": str(epoch.epoch), "why": epoch.why} for epoch in epochs if not epoch.opened],
    }


def _table(tests: Mapping[str, _Test]) -> str:
    rows = []
    for name, test in tests.items():
        where = [name] if len(tests) > 1 else []
        rows += [
            (recipient.label, *where, str(epoch.epoch), "decrypts" if epoch.opened else "CANNOT DECRYPT", epoch.why)
            for recipient, epochs in test.tried
            for epoch in epochs
        ]
    if not rows:
        return "There are no encrypted backups yet."
    return columns(("RECIPIENT", *(["REPOSITORY"] if len(tests) > 1 else []), "DAILY KEY", "", ""), rows)
