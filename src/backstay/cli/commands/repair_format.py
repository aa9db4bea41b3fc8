"""`backstay repair --upgrade-format`: switch a repository to the newest format."""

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
    """Show the plan, ask, and switch. A dry run needs no `root_key`, but checks one that is given."""
    root = None if root_key is None else read_kit_file(root_key).keys.root
    with call.opened() as opened:
        if root is not None:
            require_root(opened, root)
        plan = plan_upgrade(opened, call.access)
        is_change = plan.is_needed and not call.dry_run
        if is_change:
            if root is None:
                raise errors.Usage(
                    "to switch the format, you need the root key",
                    next_step="add --root-key FILE, with the recovery kit of this repository; --dry-run shows the plan "
                    "without it",
                )
            call.confirm(f"{_plan_text(plan)}\n\nAre all these hosts upgraded, so that the format can be switched?")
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
        f"Switch this repository from format {plan.before} to format {plan.after}:\n  {plan.location}\n"
        "This adds one small file, and rewrites no backup. It cannot be undone.\n\n"
        "backstay 0.7.0 and earlier then make no backup here, and restore none.\n"
        "These hosts write to the repository, and need a later release:\n\n"
        f"{columns(('HOST', 'LAST BACKUP'), rows)}\n\n"
        "So does every machine or image that only restores or copies it.\n"
        "A running service keeps its old release until you restart it."
    )


def _as_text(plan: FormatUpgrade, call: RepositoryCall) -> str:
    if not plan.is_needed:
        return f"The repository already has format {plan.before}. Nothing was changed."
    if call.dry_run:
        return f"{_plan_text(plan)}\n\nNothing was changed."
    ending = f"The repository now has format {plan.after}."
    return f"{_plan_text(plan)}\n\n{ending}" if call.yes else ending
