"""The `backstay recipient` commands, which manage the keys that can decrypt backups in one or all repositories.

`list` is read-only. `add`, `remove` and `rotate` modify the trust document and require the root key. `rewrap` grants
the current recipients access to older backups.
"""

import os
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import click

from backstay import errors
from backstay.backups.all_copies.repository_place import RepositoryPlace
from backstay.backups.create.init import is_of_kit, new_recipient, require_answer
from backstay.backups.create.signing_keys import plan_rotation, put_key
from backstay.cli.grammar import SwitchOption
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, kits_option, repository_command
from backstay.cli.options.shared import switch_option
from backstay.cli.output.backups import time_plain
from backstay.cli.output.copies import KeyCommandResult, show_of_first, show_outcomes
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, advice, suggest
from backstay.jobs.setup.key_replacement import settings_with
from backstay.repository import object_names
from backstay.repository.notes.recipient_proofs import last_proven, read_proofs
from backstay.repository.repository import Repository, require_recipients
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.rewrap import Rewrapped, RewrapPlan, note_slot_hashes, plan_rewrap, rewrap, slot_names
from backstay.repository.trust.update import put_trust
from backstay.resolve.kits import KitFile
from backstay.text.plural import counted

_ROOT_KEY_STAYS = (
    "the recovery kit also contains the root key, which can still be used to add recipients and hosts. If the kit "
    "may have been compromised, run `backstay recipient replace recovery --root-key KIT`"
)


class _Listed(NamedTuple):
    """The recipients of a repository, and when each one last passed a key test. `proven` is keyed by recipient ID."""

    recipients: Sequence[TrustedRecipient]
    proven: Mapping[str, datetime]


@repository_command(
    examples="""
    backstay recipient list
    backstay recipient list /mnt/backups
    """
)
@copies_argument()
def list_recipients(call: RepositoryCall) -> None:
    """List the recipients (the public keys that backups are encrypted to) of every repository, or only of REPO. The list also shows
    when each key last passed `recipient test`.

    JSON and YAML output includes only the recipients of the first repository.
    """
    copies = call.all_copies()
    listed = copies.run_in_repositories(
        lambda place: _Listed(place.repository.trust.recipients, last_proven(read_proofs(place.repository)))
    )
    first = next(iter(listed.values()))
    plain: list[Plain] = [
        {**_recipient_plain(recipient), "last_proven": proven_plain(first.proven.get(recipient.id))}
        for recipient in first.recipients
    ]
    show_of_first(call, copies, plain, lambda: _recipients_table(listed))


def proven_plain(time: datetime | None) -> Plain:
    """Format the time of a recipient's last successful key test for JSON and YAML output."""
    return None if time is None else time_plain(time)


def _recipient_plain(recipient: TrustedRecipient) -> dict[str, Plain]:
    """Convert a recipient to plain data for JSON and YAML output."""
    return {
        "label": recipient.label,
        "id": recipient.id,
        "type": recipient.type,
        "public": recipient.public,
        "offline": recipient.offline,
        "passphrase": recipient.passphrase is not None,
    }


def _recipients_table(listed: Mapping[str, _Listed]) -> str:
    """Format the recipients as a table. A key is shown as tested only if it has passed a test in every repository that uses it."""
    recipients = {recipient.id: recipient for one in listed.values() for recipient in one.recipients}
    if not recipients:
        return "No recipients: this repository is not encrypted."
    rows = []
    for recipient in recipients.values():
        names = [name for name, one in listed.items() if any(own.id == recipient.id for own in one.recipients)]
        times = [listed[name].proven.get(recipient.id) for name in names]
        proven = "never" if None in times else f"{min(filter(None, times)):%Y-%m-%d}"
        where = [",".join(names)] if len(listed) > 1 else []
        rows.append((recipient.label, _kind(recipient), proven, *where, recipient.id, recipient.public))
    return columns(("RECIPIENT", "", "LAST TESTED", *(["REPOSITORIES"] if len(listed) > 1 else []), "ID", "KEY"), rows)


def _kind(recipient: TrustedRecipient) -> str:
    if recipient.offline:
        return "offline"
    if recipient.passphrase is not None:
        return "passphrase"
    return recipient.type if recipient.is_service else ""


@repository_command(
    examples="""
    backstay recipient add audit age1... --root-key recovery.txt
    backstay recipient add /mnt/backups audit age1... --root-key recovery.txt --only-new
    backstay recipient add vault vault:https://vault:8200/transit/etcd --root-key recovery.txt
    """,
    changes=True,
)
@kits_option
@switch_option("--offline", help="Record that this recipient's private key is kept offline.")
@switch_option(
    "--only-new",
    help="Grant access to new backups only. This does not require a private key. If you later run `recipient "
    "rewrap`, the recipient also gains access to existing backups.",
)
@copies_argument(most_following=2)
@click.argument("label")
@click.argument("public", metavar="RECIPIENT")
def add(
    call: RepositoryCall, *, label: str, public: str, root_key: tuple[Path, ...], offline: bool, only_new: bool
) -> int:
    """Grant another recipient access to both new and existing backups in every repository, or only in REPO. Backup data is not
    rewritten.

    RECIPIENT is an age public key, a Vault Transit key (vault:https://HOST/MOUNT/KEY) or an AWS KMS key (aws-kms:ARN). If a key
    service is unreachable, no changes are made. The exit status is 3 if a repository was skipped or if the new recipient could not
    be given access to all existing backups.
    """
    recipient = new_recipient(label, public, offline=offline)
    copies = call.all_copies()
    outcomes = call.change_trust(
        root_key, lambda place, kit: _add(call, place, kit, recipient, only_new=only_new), copies
    )
    return show_outcomes(call, copies, outcomes)


def _was_removed(repository: Repository, recipient: TrustedRecipient) -> bool:
    """Check whether this recipient was previously removed from the repository. Removal normally deletes the recipient's
    encrypted copies of the daily keys (key slots), but older manifests still refer to them.
    """
    former = {one.id for trust in repository.trust_history for one in trust.recipients}
    return recipient.id in former - {one.id for one in repository.trust.recipients}


def _add(
    call: RepositoryCall, place: RepositoryPlace, kit: KitFile, recipient: TrustedRecipient, *, only_new: bool
) -> KeyCommandResult:
    opened = place.repository
    label = recipient.label
    # If the user did not specify a repository, accept a recipient that already exists. The user may be rerunning the
    # command to update another repository that was unavailable the first time.
    is_repeated = recipient in opened.trust.recipients and not call.location
    if not is_repeated and any(one.public == recipient.public or one.label == label for one in opened.trust.recipients):
        raise errors.Usage(
            f"the repository already has a recipient named `{label}` or with the same key",
            where=opened.store.location,
            next_step=advice(
                "list the recipients with `backstay recipient list REPO`; to add a new key, choose a different name"
            ),
        )
    is_returning = _was_removed(opened, recipient)
    if is_returning and only_new:
        raise errors.Usage(
            "--only-new cannot be used for a key that was previously removed from this repository",
            where=opened.store.location,
            why="older backups would be reported as corrupt, because they still refer to key files that were deleted "
            "when this recipient was removed",
            next_step="add a new key instead, or omit --only-new",
        )
    plan = plan_rewrap(opened, () if only_new else (recipient,), remove_stale=False)
    count = len(plan.missing)
    failed = 0
    if not call.dry_run:
        require_answer(recipient, opened.services, os.urandom)
        # Encrypt the data keys to the new recipient before adding it to the list of trusted keys, so that the recipient
        # is not listed before it has access. If the list cannot be written, the extra encrypted keys are harmless.
        with call.progress() as progress:
            done = rewrap(opened, plan, progress)
        count = done.added
        failed = len(done.failures)
        if done.failures and not count:
            raise done.failures[0][1]
        if is_returning:
            note_slot_hashes(opened, recipient, kit.keys.root, call.now())
        if not is_repeated:
            put_trust(opened, kit.keys.root, now=call.now(), recipients=(*opened.trust.recipients, recipient))
    word = "Would add" if call.dry_run else "Added"
    lost = f"; {failed} could not be decrypted" if failed else ""
    if failed:
        finish = suggest(OWN, "backstay recipient rewrap {} --keep-old --identity FILE", place.name)
        call.reporting.warn(
            f"{label} cannot decrypt all existing backups yet; run `{finish}` with a key that can decrypt them"
        )
    return KeyCommandResult(
        {**_recipient_plain(recipient), "epochs": count, "failed": failed, "changed": not call.dry_run},
        f"{word} {label} ({recipient.id}) with access to {count} of the daily encryption keys used for existing backups{lost}",
        ExitStatus.WARNINGS if failed else ExitStatus.OK,
    )


@repository_command(
    examples="""
    backstay recipient remove audit --root-key recovery.txt
    backstay recipient remove /mnt/backups audit --root-key recovery.txt
    """,
    changes=True,
)
@kits_option
# This option is accepted but has no effect.
@click.option("--remove-slots", cls=SwitchOption, hidden=True, expose_value=False)
@copies_argument(most_following=1)
@click.argument("label")
def remove(call: RepositoryCall, *, label: str, root_key: tuple[Path, ...]) -> int:
    """Remove a recipient, specified by label or ID, from every repository or only from REPO. The recipient loses access to both old
    and new backups, but can still read anything that it has already copied.

    At least two recipients must remain, one of them offline. To replace operator.key or the recovery kit, use `recipient replace`.
    The exit status is 3 if a repository was skipped or if the recipient retains some access.
    """
    copies = call.all_copies()
    removed: list[TrustedRecipient] = []

    def work(place: RepositoryPlace, kit: KitFile) -> KeyCommandResult | None:
        if not (gone := _named(place.repository, label)):
            return None
        outcome = _remove(call, place.repository, kit, gone)
        removed.extend(gone)
        return outcome

    outcomes = {name: outcome for name, outcome in call.change_trust(root_key, work, copies).items() if outcome}
    if not outcomes:
        raise next(iter(copies.failures.values()), None) or _not_one_recipient(0, label, call.location)
    status = show_outcomes(call, copies, outcomes)
    if any(map(is_of_kit, removed)):
        call.reporting.warn(advice(_ROOT_KEY_STAYS))
    for setting in settings_with([recipient.public for recipient in removed], call.access.find_configuration()):
        call.reporting.warn(
            f"{label} can still decrypt new files, because its key is listed in {setting} in backstay.toml"
        )
        status = status if call.location else ExitStatus.WARNINGS
    call.reporting.note(
        "the removed key can still decrypt any copies of the backups that were made earlier, including old object "
        "versions in a versioned bucket"
    )
    call.note_other_copies()
    return status


def _named(repository: Repository, label: str) -> list[TrustedRecipient]:
    """Return the recipients with this label or ID. Removed recipients are included because their key slots (encrypted
    copies of the daily keys) may still exist.
    """
    present = repository.trust.recipients
    found = [recipient for recipient in present if label in (recipient.label, recipient.id)]
    if len(found) > 1:
        raise _not_one_recipient(len(found), label, repository.store.location)
    staying = {recipient.id for recipient in present}
    for trust in repository.trust_history:
        found += (one for one in trust.recipients if label in (one.label, one.id) and one.id not in staying)
    return list(dict.fromkeys(found))


def _not_one_recipient(count: int, label: str, where: str) -> errors.BackstayError:
    return errors.Usage(
        f"the repository has {f'{count} recipients' if count else 'no recipient'} with the name or ID `{label}`",
        where=where,
        next_step=advice("specify the ID of a single recipient from `backstay recipient list REPO`"),
    )


def _remove(
    call: RepositoryCall, opened: Repository, kit: KitFile, gone: Sequence[TrustedRecipient]
) -> KeyCommandResult:
    rest = tuple(recipient for recipient in opened.trust.recipients if recipient not in gone)
    try:
        if opened.is_sealed:
            require_recipients(rest)
    except errors.RecipientsTooFew as problem:
        command = suggest(OWN, "backstay recipient replace {} --root-key {}", gone[0].label, kit.path)
        problem.next_step = f"replace it with a new key by running `{command}`"
        raise
    ids = {recipient.id for recipient in gone}
    own = [name for name in slot_names(opened) if object_names.slot_recipient(name) in ids]
    removed = len(own)
    kept = 0
    if not call.dry_run:
        if rest != opened.trust.recipients:
            put_trust(opened, kit.keys.root, now=call.now(), recipients=rest)
        done = rewrap(opened, RewrapPlan(0, (), tuple(own)))
        removed = done.removed
        kept = len(done.kept)
    word = "Would remove" if call.dry_run else "Removed"
    stay = f", {kept} kept because they are locked or hold the only copy of an encryption key" if kept else ""
    return KeyCommandResult(
        {**_recipient_plain(gone[0]), "slots_removed": removed, "slots_kept": kept, "changed": not call.dry_run},
        f"{word} {gone[0].label} ({gone[0].id}); {removed} key files deleted{stay}",
        ExitStatus.WARNINGS if kept else ExitStatus.OK,
    )


@repository_command(
    examples="""
    backstay recipient rewrap --identity operator.key --dry-run
    backstay recipient rewrap s3://bucket/etcd --identity operator.key
    backstay recipient rewrap s3://bucket/etcd --identity operator.key --keep-old
    """,
    changes=True,
)
@switch_option("--keep-old", help="Do not revoke removed recipients' access to existing backups.")
@copies_argument()
def rewrap_older(call: RepositoryCall, *, keep_old: bool) -> int:
    """Apply the current recipient list to existing backups in every repository, or only in REPO, so that new recipients can decrypt
    them and removed recipients cannot. This includes recipients added with --only-new; --dry-run lists every recipient that would
    gain access.

    Each day's backups are encrypted with a daily key. For each recipient, the repository stores an encrypted copy of
    that key in a small key file. The command only adds and deletes these key files. A removed recipient's key file is
    kept if it holds the only copy of a daily key or is locked in the storage backend. A removed recipient can still
    decrypt any backups that it copied earlier. The exit status is 3 if some changes could not be made.
    """

    def work(place: RepositoryPlace) -> KeyCommandResult:
        plan = plan_rewrap(place.repository, place.repository.trust.recipients, remove_stale=not keep_old)
        with call.progress() as progress:
            done = None if call.dry_run else rewrap(place.repository, plan, progress)
        if done is not None and done.failures and not done.added + done.removed:
            raise done.failures[0][1]
        status = ExitStatus.WARNINGS if done is not None and (done.failures or done.kept) else ExitStatus.OK
        return KeyCommandResult(_rewrapped_plain(plan, done), _rewrapped_text(plan, done), status)

    copies = call.all_copies()
    return show_outcomes(call, copies, copies.run_in_repositories(work))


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
                f"{len(done.kept)} key files that belong to removed recipients, because these files are locked or "
                "contain the only copy of an encryption key",
            )
        )
    rows += [("Failed", f"{slot.name}: {why}") for slot, why in done.failures]
    return pairs(rows)


@repository_command(
    examples="""
    backstay recipient rotate --root-key recovery.txt
    backstay recipient rotate s3://bucket/etcd --root-key recovery.txt --writer-key
    """,
    changes=True,
)
@kits_option
@switch_option(
    "--writer-key",
    help="Also generate a new signing key for this host. Existing backups remain valid, but new backups must be "
    "signed with the new key.",
)
@copies_argument()
def rotate(call: RepositoryCall, *, root_key: tuple[Path, ...], writer_key: bool) -> int:
    """Force every host to use a new encryption key for its next backup in every repository, or only in REPO. Hosts normally rotate
    their keys once a day. Rotation does not revoke anyone's access; for that, use `recipient replace` or `recipient remove`.

    Each host stores its current encryption key in backstay's state directory. If that directory may have been compromised, run
    this command on the host with --writer-key, so that the stolen key cannot decrypt later backups. Existing backups are not
    changed.
    """

    def work(place: RepositoryPlace, kit: KitFile) -> KeyCommandResult:
        opened = place.repository
        state = place.state
        state.settle(opened)
        plan = plan_rotation(opened, state, os.urandom) if writer_key else None
        if not call.dry_run:
            if plan is None:
                put_trust(opened, kit.keys.root, now=call.now())
            else:
                put_key(opened, state, kit.keys.root, plan, now=call.now(), entropy=os.urandom)
        label = "" if plan is None else plan.writer.label
        word = "Would rotate" if call.dry_run else "Rotated"
        text = f"{word} the encryption key: each host will use a new key starting with its next backup"
        if plan is not None:
            text += f"; {label} also gets a new signing key"
        number = opened.trust.number + (not call.dry_run)
        return KeyCommandResult({"trust": number, "writer": label or None, "changed": not call.dry_run}, text)

    copies = call.all_copies()
    outcomes = call.change_trust(root_key, work, copies)
    replace = suggest(OWN, "backstay recipient replace --root-key {}", root_key[0])
    call.reporting.note(
        "rotation does not revoke anyone's access. If operator.key or the recovery kit may have been compromised, "
        f"run `{replace}`"
    )
    return show_outcomes(call, copies, outcomes)
