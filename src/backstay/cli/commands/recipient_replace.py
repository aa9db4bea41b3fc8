"""The `backstay recipient replace` command, which generates a new recovery kit and new keys and revokes the access of
the old ones.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from backstay import errors
from backstay.cli.options.backup_arguments import copies_argument
from backstay.cli.options.repository import RepositoryCall, kits_option, repository_command
from backstay.cli.output.copies import warn_of_failures
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import fitted, paragraph
from backstay.cli.output.next_steps import keys_advice
from backstay.cli.output.tables import bullets, pairs
from backstay.config.search_path import NAME
from backstay.durable.git_trees import require_outside_git
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, fragment, suggest
from backstay.jobs.setup.key_replacement import NewKey, ReplacementPlan, plan_replacement, replace_in_all, settings_with
from backstay.jobs.setup.kit_locations import add_to_kit
from backstay.repository.trust.key_replacement import Replaced
from backstay.resolve.kits import NEW_KEYS, Kits, read_kit_file
from backstay.resolve.secret_directory import prepare_secret_directory, secret_directory
from backstay.runtime import file_status
from backstay.text.plural import counted, enumerated

_STAYS_WITH_PERSON = (
    "any backups that they have copied, including the Secrets in them",
    "any storage and host credentials that they know, so rotate those too",
)


@repository_command(
    examples="""
    sudo backstay recipient replace --root-key recovery-near.txt
    sudo backstay recipient replace operator --root-key recovery-kit.txt --keys /mnt/usb/keys
    backstay recipient replace /mnt/backups passphrase --passphrase --root-key recovery-kit.txt
    """,
    changes=True,
    asks=True,
)
@kits_option
@click.option(
    "--keys",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help=f"The directory for the new keys. By default, {NEW_KEYS} is created next to backstay.toml. If that location "
    "is in a Git working tree, it is created in backstay's state directory instead.",
)
@copies_argument(most_following=None)
@click.argument("names", nargs=-1, metavar="[KEY]...")
def command(call: RepositoryCall, *, names: tuple[str, ...], root_key: tuple[Path, ...], keys: Path | None) -> int:
    """Replace the recovery kit and operator.key in every repository, or only in REPO, for example when a colleague
    leaves. The new keys can decrypt all backups. The old keys lose access to the backups, and the old kit loses its
    authority to add recipients or hosts.

    To replace only some keys, specify them by the names shown in `recipient list`; `recovery` is the recovery kit. To replace the
    `passphrase` key, specify its name and add --passphrase, which prompts for the new one. The old keys remain valid until the
    new keys have successfully decrypted the backups. Backup data is not rewritten.

    Upgrade all hosts first, because backstay 0.9.0 and earlier reject a repository whose recovery kit has been
    replaced. The exit status is 3 if an old key can still decrypt some data. If the command is interrupted, run it
    again. If a repository was unreachable, rerun the command once the repository is available.
    """
    kits = Kits(root_key)
    copies = call.all_copies()
    state = copies.access_to(copies.names[0]).state_directory
    directory = (keys or _default_directory(call, state)).absolute()
    plan = plan_replacement(copies, kits, names, directory, passphrase=call.access.passphrase, now=call.now())
    new_files = [key.file for key in plan.keys if key.file is not None and not file_status.exists(key.file)]
    if keys is not None and new_files:
        require_outside_git(keys, "--keys")
    if call.dry_run:
        call.show(_as_data(plan, {}), lambda: f"{_plan_text(plan)}\n\nNo changes were made.")
        return warn_of_failures(copies, call.reporting, "would keep the old keys")
    if not plan.is_stored:
        away = "".join(f"\n{name} is unreachable and will keep the old keys for now." for name in copies.failures)
        with fitted(sys.stderr, call.environment):
            question = f"{_plan_text(plan)}\n{away}\nReplace these keys?"
        call.confirm(question)
    prepare_secret_directory(directory, state)
    with call.progress() as progress:
        results = replace_in_all(copies, plan, kits, progress, call.now())
    remains = list(_remains(plan, results, call))
    is_complete = not remains and not copies.failures
    call.show(_as_data(plan, results), lambda: _result_text(plan, results, is_complete=is_complete))
    for text in remains:
        call.reporting.warn(text)
    warn_of_failures(copies, call.reporting, "may still use the old keys")
    call.note_other_copies()
    _report_other_repositories(plan, kits, [copies.full_location_of(name) for name in results], directory, call)
    if copies.failures:
        call.reporting.warn(f"keep the old keys and {directory}, and run this command again when the problem is fixed")
    return ExitStatus.OK if is_complete else ExitStatus.WARNINGS


def _report_other_repositories(
    plan: ReplacementPlan, kits: Kits, replaced: Sequence[str], directory: Path, call: RepositoryCall
) -> None:
    """Add the locations of the updated repositories to the new recovery kit. Report any other repositories in the old
    kit, because their keys still have to be replaced.
    """
    file = next((key.file for key in plan.keys if key.kit is not None), None)
    if file is None:
        return
    for location in replaced:
        add_to_kit(read_kit_file(file), location, call.reporting)
    done = read_kit_file(file).locations
    if others := [location for kit in kits.given for location in kit.locations if location not in done]:
        call.reporting.note(
            f"the old recovery kit also lists {enumerated(others)}. To replace the keys in each of these locations, "
            f"rerun this command with that location's configuration and add `{fragment('--keys {}', directory)}`"
        )


def _default_directory(call: RepositoryCall, state: Path) -> Path:
    try:
        file = call.access.configuration_file()
    except errors.ConfigurationNotFound:
        file = Path(NAME)
    return secret_directory(file, state) / NEW_KEYS


def _name(key: NewKey) -> str:
    if key.kit is not None:
        return "the recovery kit"
    return f"the {key.recipient.label}" if key.file is None else key.file.name


def _plan_text(plan: ReplacementPlan) -> str:
    rows = [("Replaces", f"{enumerated(map(_name, plan.keys))}, in {enumerated(plan.repositories)}")]
    if files := [str(key.file) for key in plan.keys if key.file is not None]:
        rows.append(("New keys", ", ".join(files)))
    if plan.new_kit is not None:
        hosts = enumerated([*plan.hosts, "every machine used for restores"])
        rows.append(
            (
                "Upgrade",
                f"backstay 0.9.0 and earlier will no longer be able to take or restore backups. Upgrade {hosts} first",
            )
        )
    return pairs(rows)


def _result_text(plan: ReplacementPlan, results: Mapping[str, Replaced], *, is_complete: bool) -> str:
    subject = f"{enumerated(map(_name, plan.keys))}, in {enumerated(results)}"
    if is_complete and not any(result.is_changed for result in results.values()):
        return paragraph(
            f"No changes were made, because the new keys have already replaced {subject}. To replace the keys again, "
            "specify an empty directory with --keys, or use a different passphrase.",
            indent="",
        )
    rows = [("Replaced", subject)]
    stays = list(_STAYS_WITH_PERSON)
    if versioned := enumerated(name for name, result in results.items() if result.keeps_versions):
        stays.append(
            f"earlier backups in {versioned}, if they still have read access to the versioned bucket, which keeps old "
            "versions of the deleted objects under keys/"
        )
    if is_complete:
        rows.append(
            ("Backups", "all can be decrypted with the new keys" + ("" if versioned else " and none with the old keys"))
        )
    rows += [("Other recipients", ", ".join(plan.other_readers) or "none"), ("Trusted hosts", ", ".join(plan.hosts))]
    parts = [pairs(rows), f"Anyone who had the old keys can still access:\n{bullets(stays)}"]
    if away := [_advice(key) for key in plan.keys if key.file is not None]:
        parts.append(keys_advice(away))
    hosts = sorted({host for result in results.values() for host in result.hosts})
    if plan.new_kit is not None and len(hosts) > 1:
        # Suggest a command that makes every host read the updated repositories. A host that has not seen the new keys
        # would not notice if an attacker used the old recovery kit to reinstate the old ones.
        note = "informs each host of the new kit"
        parts.append(f"Next:\n  {suggest(OWN, 'backstay status --hosts {}', ','.join(hosts), note=note)}")
    return "\n\n".join(parts)


def _advice(key: NewKey) -> str:
    if key.recipient.offline:
        return f"{key.file} is for emergency recovery: print it and store it securely"
    return f"{key.file}: install it wherever the old key is used, including maintenance hosts"


def _remains(plan: ReplacementPlan, results: Mapping[str, Replaced], call: RepositoryCall) -> Iterator[str]:
    """Yield warnings about cases in which the old keys can still decrypt data or are still needed."""
    for name, result in results.items():
        if result.unopened:
            yield (
                f"the new keys cannot decrypt {counted(len(result.unopened), 'daily encryption key')} in {name}, so "
                "some backups still depend on the old keys. Keep the old keys and run this command again with an "
                "--identity that can decrypt all backups"
            )
        if result.locked:
            yield (
                f"the old keys can still decrypt earlier backups in {name}, because the storage backend refused to "
                f"delete their key files ({counted(len(result.locked), 'daily key')} affected). Run this command "
                "again after the locks expire, or with credentials that allow deletion"
            )
    for setting in settings_with(plan.old, call.access.find_configuration()):
        yield (
            f"an old key is still listed in {setting} in backstay.toml and can therefore decrypt new files. Replace "
            "that entry with the new public key from `backstay recipient list`. Keep the old private key to decrypt "
            "existing files"
        )


def _as_data(plan: ReplacementPlan, results: Mapping[str, Replaced]) -> dict[str, Plain]:
    keys: list[Plain] = [
        {"label": key.recipient.label, "file": None if key.file is None else str(key.file)} for key in plan.keys
    ]
    repositories: list[Plain] = [
        {"name": name, "unopened_epochs": len(result.unopened), "locked_epochs": len(result.locked)}
        for name, result in results.items()
    ]
    return {
        "keys": keys,
        "repositories": repositories or [{"name": name} for name in plan.repositories],
        "other_readers": [*plan.other_readers],
        "hosts": [*plan.hosts],
        "changed": any(result.is_changed for result in results.values()),
    }
