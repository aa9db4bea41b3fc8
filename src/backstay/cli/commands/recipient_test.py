"""`backstay recipient test`: test that the given identities open the backups, and record the result with its date."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click

from backstay import errors
from backstay.backups.companions.recovery_kit import second_key_findings
from backstay.cli.options.repository import RepositoryCall, repository_command
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.crypto.key_slots import SlotIdentity
from backstay.crypto.signatures import SigningKey
from backstay.errors import ExitStatus
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.notes.recipient_proofs import EpochProof, KeyProof, RecipientProof, prove, put_proof
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.repository.trust.documents import TrustedRecipient
from backstay.resolve.repositories import Access, asked_identities, read_root_key, state_of


@repository_command(
    examples="""
    backstay recipient test /mnt/backups --identity recovery.txt
    backstay recipient test /mnt/backups --identity recovery.txt --root-key recovery.txt
    backstay recipient test s3://bucket/etcd --identity kms --dry-run
    """,
    changes=True,
    reads_backup=True,
)
@click.option(
    "--root-key",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Sign the result with the root key in FILE; needed if REPO does not trust this host.",
)
def command(call: RepositoryCall, *, root_key: Path | None) -> int:
    """Test that the given identities open the backups of REPO, for example that the printed recovery kit still works.

    The command opens one backup of each day. The result is stored in REPO with its date, and `recipient list` and `kit` show
    it; --dry-run stores nothing. The exit status is 7 if one of the given key files cannot decrypt a backup.
    """
    tried: list[tuple[TrustedRecipient, list[EpochProof]]] = []
    with call.opened() as opened:
        catalogue = read_catalogue(opened)
        for recipient, identities in owners(
            opened, (*call.access.identities(), *asked_identities(call.access, opened))
        ):
            tried.append((recipient, prove(opened, catalogue, recipient, identities)))
        foreign = _foreign_files(opened, call.access)
        for name in foreign:
            call.reporting.warn(f"{name} opens no backup: it has no key of a recipient of this repository")
        for newest in {point.cluster: point for point in catalogue.points}.values():
            with suppress(errors.BackstayError):  # the table shows a key that does not open it
                for finding in second_key_findings(newest.cluster, companions_of(PointReader(opened, newest))):
                    call.reporting.note(finding.sentence, code=finding.code)
        proof = KeyProof(
            call.now(), tuple(_summary(trusted_recipient, epochs) for trusted_recipient, epochs in tried if epochs)
        )
        key = None if call.dry_run or not proof.recipients else _signing_key(opened, call.access, root_key)
        if key is not None:
            try:
                put_proof(opened, proof, key, os.urandom)
            except errors.BackstayError as problem:  # a full storage must not hide the result
                call.reporting.warn(f"the result of the test was not stored in the repository: {problem}")
                key = None
        elif not call.dry_run and proof.recipients:
            call.reporting.note(
                "the result of the test was not stored, because the repository does not trust this host; to store "
                "the result, run the test again with --root-key FILE"
            )
    data: dict[str, Plain] = {
        "recipients": [_plain(trusted_recipient, epochs) for trusted_recipient, epochs in tried],
        "recorded": key is not None,
    }
    call.show(data, lambda: _table(tried))
    is_proven = not foreign and all(epoch.opened for _, found in tried for epoch in found)
    return ExitStatus.OK if is_proven else ExitStatus.KEY_OR_PERMISSION


def owners(
    repository: Repository, identities: Sequence[SlotIdentity]
) -> list[tuple[TrustedRecipient, list[SlotIdentity]]]:
    """Each recipient that owns some of `identities`, with these identities.

    Raises `KEY_UNAVAILABLE` if the repository is encrypted and no recipient owns any of `identities`.
    """
    found = [
        (recipient, [identity for identity in identities if identity.public == recipient.public])
        for recipient in repository.trust.recipients
    ]
    found = [result for result in found if result[1]]
    if not found and repository.is_sealed:
        raise errors.KEY_UNAVAILABLE.error(
            "none of the given identities (private keys) belongs to a recipient of this repository",
            where=repository.store.location,
        )
    return found


def _foreign_files(repository: Repository, access: Access) -> list[str]:
    """The given key files in which no key belongs to a recipient. A file may also have keys for other repositories."""
    recipients = {recipient.public for recipient in repository.trust.recipients}
    return [
        name
        for name, identities in access.identities_by_file().items()
        if repository.is_sealed and recipients.isdisjoint(identity.public for identity in identities)
    ]


def _signing_key(repository: Repository, access: Access, root_key: Path | None) -> SigningKey | None:
    if root_key is not None:
        return read_root_key(root_key)
    state = state_of(access, repository)
    key = state.signing_key() if state.has_signing_key() else None
    writer = repository.trust.writer(key.public) if key is not None else None
    return key if writer is not None and writer.revoked is None else None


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


def _table(tried: list[tuple[TrustedRecipient, list[EpochProof]]]) -> str:
    if not any(epochs for _, epochs in tried):
        return "Nothing is encrypted yet."
    rows = [
        (recipient.label, str(epoch.epoch), "opens" if epoch.opened else "DOES NOT OPEN", epoch.why)
        for recipient, epochs in tried
        for epoch in epochs
    ]
    return columns(("RECIPIENT", "DAILY KEY", "", ""), rows)
