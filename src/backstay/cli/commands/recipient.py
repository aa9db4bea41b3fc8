"""`backstay recipient`: who can read a repository's backups.

`list` only reads. `add`, `remove` and `rotate` change the trust document, and need the root key. `rewrap` gives the
present recipients the keys of older backups.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path

import click

from backstay import errors
from backstay.backups.create.init import RECOVERY_LABEL, new_recipient, require_answer
from backstay.backups.create.signing_keys import plan_rotation, put_key
from backstay.cli.options.repository import RepositoryCall, repository_command, root_key_option
from backstay.cli.options.shared import switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, advice, suggest
from backstay.repository import object_names
from backstay.repository.notes.recipient_proofs import last_proven, read_proofs
from backstay.repository.repository import require_recipients
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.rewrap import Rewrapped, RewrapPlan, plan_rewrap, rewrap, slot_names
from backstay.repository.trust.update import put_trust, require_root
from backstay.resolve.repositories import read_root_key, remember_trust, with_identity_of_kit
from backstay.text.plural import counted

_ROOT_KEY_STAYS = (
    "the recovery kit also has the root key, which still adds readers and hosts, and cannot be replaced. If somebody else may "
    "have the kit, end their access to the storage, or begin a new repository"
)


@repository_command(
    examples="""
    backstay recipient list /mnt/backups
    """
)
def list_recipients(call: RepositoryCall) -> None:
    """List the recipients of REPO: the public keys whose owners can read its backups. The list also shows when each key last
    passed `recipient test`.
    """
    with call.opened() as opened:
        recipients = opened.trust.recipients
        proven = last_proven(read_proofs(opened))
    plain: list[Plain] = [
        {**_recipient_plain(recipient), "last_proven": proven_plain(proven.get(recipient.id))}
        for recipient in recipients
    ]
    call.show(plain, lambda: _recipients_table(recipients, proven))


def proven_plain(time: datetime | None) -> Plain:
    """The time of the last successful test of a recipient."""
    return None if time is None else time_plain(time)


def _recipient_plain(recipient: TrustedRecipient) -> dict[str, Plain]:
    """A recipient for JSON and YAML."""
    return {
        "label": recipient.label,
        "id": recipient.id,
        "type": recipient.type,
        "public": recipient.public,
        "offline": recipient.offline,
        "passphrase": recipient.passphrase is not None,
    }


def _recipients_table(recipients: tuple[TrustedRecipient, ...], proven: Mapping[str, datetime]) -> str:
    """The recipients as a table."""
    if not recipients:
        return "Nobody: this repository is not encrypted."
    rows = [
        (
            recipient.label,
            _kind(recipient),
            "never" if recipient.id not in proven else f"{proven[recipient.id]:%Y-%m-%d}",
            recipient.id,
            recipient.public,
        )
        for recipient in recipients
    ]
    return columns(("RECIPIENT", "", "LAST PROVEN", "ID", "KEY"), rows)


def _kind(recipient: TrustedRecipient) -> str:
    if recipient.offline:
        return "offline"
    if recipient.passphrase is not None:
        return "passphrase"
    return recipient.type if recipient.is_service else ""


@repository_command(
    examples="""
    backstay recipient add /mnt/backups audit age1... --root-key recovery.txt
    backstay recipient add /mnt/backups audit age1... --root-key recovery.txt --only-new
    backstay recipient add /mnt/backups vault vault:https://vault:8200/transit/etcd --root-key kit.txt -i ops.key
    """,
    changes=True,
)
@root_key_option
@switch_option("--offline", help="The private key of this recipient is kept offline.")
@switch_option(
    "--only-new", help="Give no access to older backups now; a later `recipient rewrap` does. Needs no identity."
)
@click.argument("label")
@click.argument("public", metavar="RECIPIENT")
def add(call: RepositoryCall, *, label: str, public: str, root_key: Path, offline: bool, only_new: bool) -> int:
    """Allow another recipient to read the backups of REPO, old ones too. No data is rewritten.

    RECIPIENT is a public key of age, or a key of Vault's Transit engine (vault:https://HOST/MOUNT/KEY), or of AWS KMS
    (aws-kms:ARN). If a key service does not answer, nothing is changed. The exit status is 3 if the new recipient did not get
    access to all older backups; run `recipient rewrap` to finish.
    """
    recipient = new_recipient(label, public, offline=offline)
    root = read_root_key(root_key)
    if not only_new:
        call.access = with_identity_of_kit(call.access, root_key)
    progress = call.reporting.watch()
    with call.opened() as opened:
        if any(
            trusted_recipient.public == public or trusted_recipient.label == label
            for trusted_recipient in opened.trust.recipients
        ):
            raise errors.USAGE.error(
                f"the repository already has a recipient with the name `{label}` or with this key",
                where=call.location,
                next_step=advice(
                    "list the recipients with `backstay recipient list REPO`; for a new key, choose another name"
                ),
            )
        require_root(opened, root)
        plan = plan_rewrap(opened, () if only_new else (recipient,), remove_stale=False)
        count, failed = len(plan.missing), 0
        if not call.dry_run:
            require_answer(recipient, opened.services, os.urandom)
            # Write the new recipient's slots before the trust document, so that every recipient in this document can read all
            # backups. If the trust document cannot be written, the extra slots are harmless.
            done = rewrap(opened, plan, progress)
            progress.finish()
            count, failed = done.added, len(done.failures)
            if done.failures and not count:
                raise done.failures[0][1]
            put_trust(opened, root, now=call.now(), recipients=(*opened.trust.recipients, recipient))
            remember_trust(call.access, opened)
    word = "Would add" if call.dry_run else "Added"
    lost = f"; {failed} older keys could not be opened" if failed else ""
    if failed:
        finish = suggest(OWN, "backstay recipient rewrap {} --keep-old --identity FILE", call.name)
        call.reporting.warn(f"{label} cannot read all older backups yet; with a key that opens them, run `{finish}`")
    call.show(
        {**_recipient_plain(recipient), "epochs": count, "failed": failed, "changed": not call.dry_run},
        lambda: f"{word} {label} ({recipient.id}); keys of older backups that it gets: {count}{lost}",
    )
    return ExitStatus.WARNINGS if failed else ExitStatus.OK


@repository_command(
    examples="""
    backstay recipient remove /mnt/backups audit --root-key recovery.txt
    backstay recipient remove /mnt/backups audit --root-key recovery.txt --remove-slots
    """,
    changes=True,
)
@root_key_option
@switch_option(
    "--remove-slots",
    "remove_slots_too",
    help="Also end the recipient's access to older backups, unless it has already copied their keys.",
)
@click.argument("label")
def remove(call: RepositoryCall, *, label: str, root_key: Path, remove_slots_too: bool) -> None:
    """Remove a recipient, by label or id, from REPO. It cannot read the backups that start afterwards. To end its access to older
    backups too, add --remove-slots, or run `recipient rewrap` later.

    Two recipients must remain, one of them offline.
    """
    root = read_root_key(root_key)
    with call.opened() as opened:
        gone = [recipient for recipient in opened.trust.recipients if label in (recipient.label, recipient.id)]
        if len(gone) != 1:
            raise errors.USAGE.error(
                f"the repository has {f'{len(gone)} recipients' if gone else 'no recipient'} with the name or id `{label}`",
                where=call.location,
                next_step=advice("give the id of one recipient from `backstay recipient list REPO`"),
            )
        rest = tuple(recipient for recipient in opened.trust.recipients if recipient not in gone)
        if opened.is_sealed:
            require_recipients(rest)
        require_root(opened, root)
        own = [
            name for name in slot_names(opened) if remove_slots_too and object_names.slot_recipient(name) == gone[0].id
        ]
        removed, kept = len(own), 0
        if not call.dry_run:
            put_trust(opened, root, now=call.now(), recipients=rest)
            remember_trust(call.access, opened)
            done = rewrap(opened, RewrapPlan(0, (), tuple(own)))
            removed, kept = done.removed, len(done.kept)
    word = "Would remove" if call.dry_run else "Removed"
    stay = f", {kept} kept, because they are locked or no other recipient has the key" if kept else ""
    call.show(
        {**_recipient_plain(gone[0]), "slots_removed": removed, "slots_kept": kept, "changed": not call.dry_run},
        lambda: f"{word} {gone[0].label} ({gone[0].id}); {removed} key files deleted{stay}",
    )
    if gone[0].offline and gone[0].label == RECOVERY_LABEL:
        call.reporting.warn(_ROOT_KEY_STAYS)
    call.note_other_copies()


@repository_command(
    examples="""
    backstay recipient rewrap /mnt/backups --identity operator.key --dry-run
    backstay recipient rewrap s3://bucket/etcd --identity operator.key
    backstay recipient rewrap s3://bucket/etcd --identity operator.key --keep-old
    """,
    changes=True,
)
@switch_option("--keep-old", help="Let removed recipients still read older backups.")
def rewrap_older(call: RepositoryCall, *, keep_old: bool) -> int:
    """Apply the present list of recipients of REPO to older backups: new recipients can open them, removed ones
    cannot. This includes recipients that were added with --only-new; --dry-run names all who would gain access.

    The backups of each day have their own key, and each recipient has a small file with an encrypted copy of that key. The
    command only adds and deletes these files. It keeps the file of a removed recipient if no other recipient has that key, or if
    the storage locks the file. A removed recipient can still open the backups that it copied earlier. The exit status is 3 when
    something could not be done.
    """
    with call.progress() as progress, call.opened() as opened:
        plan = plan_rewrap(opened, opened.trust.recipients, remove_stale=not keep_old)
        done = None if call.dry_run else rewrap(opened, plan, progress)
        if done is not None and done.failures and not done.added + done.removed:
            raise done.failures[0][1]
    call.show(_rewrapped_plain(plan, done), lambda: _rewrapped_text(plan, done))
    return ExitStatus.WARNINGS if done is not None and (done.failures or done.kept) else ExitStatus.OK


def _rewrapped_plain(plan: RewrapPlan, done: Rewrapped | None) -> dict[str, Plain]:
    return {
        "epochs": plan.epochs,
        "missing": [slot.name for slot in plan.missing],
        "stale": list(plan.stale),
        "changed": done is not None,
        "added": None if done is None else done.added,
        "removed": None if done is None else done.removed,
        "kept": None if done is None else list(done.kept),
        "failures": None if done is None else [{"slot": slot.name, "why": str(why)} for slot, why in done.failures],
    }


def _rewrapped_text(plan: RewrapPlan, done: Rewrapped | None) -> str:
    gaining = ", ".join(sorted({slot.recipient.label for slot in plan.missing}))
    for_whom = f", for {gaining}" if gaining else ""
    if done is None:
        return pairs(
            [
                ("Daily keys", plan.epochs),
                ("Would add", counted(len(plan.missing), "key file") + for_whom),
                ("Would delete", f"{len(plan.stale)} key files of removed recipients"),
            ]
        )
    rows: list[tuple[str, object]] = [
        ("Daily keys", plan.epochs),
        ("Added", counted(done.added, "key file") + for_whom),
        ("Deleted", f"{done.removed} key files of removed recipients"),
    ]
    if done.kept:
        rows.append(
            (
                "Kept",
                f"{len(done.kept)} key files of removed recipients, because they are locked or no other recipient has the key",
            )
        )
    rows += [("Failed", f"{slot.name}: {why}") for slot, why in done.failures]
    return pairs(rows)


@repository_command(
    examples="""
    backstay recipient rotate /mnt/backups --root-key recovery.txt
    backstay recipient rotate s3://bucket/etcd --root-key recovery.txt --writer-key
    """,
    changes=True,
)
@root_key_option
@switch_option(
    "--writer-key",
    help="Also give this host a new signing key; existing backups stay valid, but new ones need the new key.",
)
def rotate(call: RepositoryCall, *, root_key: Path, writer_key: bool) -> None:
    """Make each host encrypt its next backup in REPO with a new key. Without this command, a host changes its key once a day.

    A host keeps today's key in its state directory, so run this command there with --writer-key if somebody may have copied that
    directory. The stolen key cannot decrypt later backups. Older backups do not change.
    """
    root = read_root_key(root_key)
    with call.opened() as opened:
        require_root(opened, root)
        state = call.state(opened)
        state.settle(opened)
        plan = plan_rotation(opened, state, os.urandom) if writer_key else None
        if not call.dry_run:
            if plan is None:
                put_trust(opened, root, now=call.now())
            else:
                put_key(opened, state, root, plan, now=call.now(), entropy=os.urandom)
            remember_trust(call.access, opened)
    label = "" if plan is None else plan.writer.label
    word = "Would change" if call.dry_run else "Changed"
    text = f"{word} the encryption key: each host uses a new one from its next backup on"
    if plan is not None:
        text += f"; {label} gets a new signing key"
    call.reporting.note(advice("this takes nobody's access away; `backstay recipient remove` does"))
    call.show(
        {"trust": opened.trust.number + (not call.dry_run), "writer": label or None, "changed": not call.dry_run},
        lambda: text,
    )
