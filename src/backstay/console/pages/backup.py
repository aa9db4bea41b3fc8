"""The detail page for one backup: its contents, origin and verification level, and the commands that restore it."""

from itertools import takewhile

from backstay.console.backup_summary import failed_ids, proof
from backstay.console.request_context import Moment, RedirectRequired, Visit
from backstay.console.responses import Answer, Output
from backstay.console.templates import command_text


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/backup?at=...`."""
    is_default = visit.dataset.is_repository and not visit.given("at")
    backup = (visit.latest_backup if is_default else visit.moment).backup
    if backup is None:
        raise RedirectRequired(visit.link("objects"))
    source, now = visit.dataset.source, visit.site.clock.now()
    words = visit.complete(("show", source, "--at", backup.id))
    if form := visit.given("as"):
        return Output(words, form)
    restore = ("restore", source, "--at", backup.id, "--to")
    earlier = list(takewhile(lambda other: other.id != backup.id, visit.site.backups(visit.dataset)))
    return visit.page(
        "backup.html",
        f"Backup {backup.id}",
        words=words,
        backup=backup,
        with_running=visit.since(Moment.of(backup)),
        before=earlier[-1] if earlier else None,
        now=now,
        proof=proof(backup),
        is_damaged=backup.id in failed_ids(visit.site.status_of(visit.dataset)),
        holds=[hold for hold in backup.holds if hold.is_active(now)],
        recover=command_text(visit.complete(("recover", "--from", source, "--at", backup.id))),
        to_file=command_text(visit.complete((*restore, "restored.db"))),
        to_directory=command_text(visit.complete((*restore, "restored/"))),
        verify=command_text(visit.complete(("verify", source, "--at", backup.id, "--level", "rebuilt"))),
    )
