"""The `backstay repair --upgrade-format` command, which upgrades a repository to the latest format."""

from pathlib import Path

from backstay import errors
from backstay.cli.options.repository import RepositoryCall
from backstay.cli.output.backups import time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns
from backstay.jobs.repair.format_upgrade import FormatUpgrade, plan_upgrade, upgrade_format
from backstay.repository.trust.update import require_root
from backstay.resolve.kits import read_kit_file


def switch_format(call: RepositoryCall, root_key: Path | None) -> None:
    """Show the upgrade plan, ask for confirmation and upgrade the repository format. A dry run does not require
    `root_key`, but validates it if given.
    """
    root = None if root_key is None else read_kit_file(root_key).keys.root
    with call.opened() as opened:
        if root is not None:
            require_root(opened, root)
        plan = plan_upgrade(opened, call.access)
        is_change = plan.is_needed and not call.dry_run
        if is_change:
            if root is None:
                raise errors.Usage(
                    "the root key is required to upgrade the repository format",
                    next_step="add --root-key FILE, where FILE is this repository's recovery kit; to see the plan "
                    "without it, use --dry-run",
                )
            call.confirm(
                f"{_plan_text(plan)}\n\nChange the format? Confirm only if all of these hosts have been upgraded."
            )
            upgrade_format(opened, root, call.access)
    call.show(_as_data(plan, is_change=is_change), lambda: _as_text(plan, call))


def _as_data(plan: FormatUpgrade, *, is_change: bool) -> dict[str, Plain]:
    writers: list[Plain] = [
        {"label": writer.label, "key": writer.key, "last_backup": time_plain(last) if last else None}
        for writer, last in plan.hosts
    ]
    return {"from_format": plan.before, "to_format": plan.after, "writers": writers, "changed": is_change}


def _plan_text(plan: FormatUpgrade) -> str:
    rows = [(writer.label, f"{last:%Y-%m-%d %H:%M} UTC" if last else "none") for writer, last in plan.hosts]
    return (
        f"Upgrade this repository from format {plan.before} to format {plan.after}:\n  {plan.location}\nThis adds one "
        "small file and does not rewrite backups. It cannot be undone.\n\nbackstay 0.7.0 and earlier will not be able "
        "to take or restore backups here.\nThese hosts write to the repository and need a newer version:\n\n"
        f"{columns(('HOST', 'LAST BACKUP'), rows)}\n\nAlso upgrade every machine or image that restores from it or "
        "copies it.\nA running service keeps using the old version until you restart it."
    )


def _as_text(plan: FormatUpgrade, call: RepositoryCall) -> str:
    if not plan.is_needed:
        return f"The repository already uses format {plan.before}. No changes were made."
    if call.dry_run:
        return f"{_plan_text(plan)}\n\nNo changes were made."
    ending = f"The repository now uses format {plan.after}."
    return f"{_plan_text(plan)}\n\n{ending}" if call.yes else ending
