"""The plan output and confirmation prompt of `backstay recover --rollback`, for one or several hosts."""

import sys
from collections.abc import Sequence

import click

from backstay.cli.commands.recover.reports import unreadable_rows
from backstay.cli.context import Call
from backstay.recover.rollback import OldData, RollbackLoss, greatest_loss, refuse_unnamed


def loss_rows(losses: Sequence[RollbackLoss]) -> list[tuple[str, object]]:
    """Return the "Data loss" row of a rollback plan, which describes the writes made since the recovery."""
    if not losses:
        return [("Data loss", "none")]
    loss = greatest_loss(losses)
    lost = "none" if loss.writes == 0 else f"{loss}; the directory that contains them is kept"
    if all(one.old_data is not OldData.PRESENT for one in losses):
        lost = (
            f"all keys on {', '.join(one.member for one in losses)}, because there was no data there before the "
            "recovery; the recovered data directory stays on disk"
        )
    return [("Data loss", lost)]


def key_rows(notices: Sequence[str], unreadable: Sequence[str], *, has_restored_pki: bool) -> list[tuple[str, object]]:
    """Return the rows of a rollback plan that describe its effect on the CAs and encryption keys."""
    pki = (
        [("Keys", "the CAs, service account key and flags from before the recovery are restored")]
        if has_restored_pki
        else []
    )
    return [*pki, *(("Encryption", notice) for notice in notices), *unreadable_rows(unreadable)]


def confirm_rollback(call: Call, losses: Sequence[RollbackLoss], cluster_name: str) -> str:
    """Ask the user to confirm the rollback, and return the member name that was provided. Raise `RollbackRefused` if a
    required name is missing or wrong, and `Interrupted` if the user declines.
    """
    if any(loss.needs_name for loss in losses) and not cluster_name and sys.stdin.isatty():
        question = f"To discard these writes, type the member name {greatest_loss(losses).member}"
        typed: str = click.prompt(question, default="", show_default=False, err=True)
        refuse_unnamed(losses, typed)
        return typed
    refuse_unnamed(losses, cluster_name)
    call.confirm("Roll back to the old data?")
    return cluster_name
