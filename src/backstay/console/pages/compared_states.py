"""Selects the two states that the Changes page compares. The first state is always older than the second."""

from typing import NoReturn

from backstay import errors
from backstay.console.backup_summary import largest_drop
from backstay.console.deletion_notices import last_incident, reaches_etcd
from backstay.console.pages import changed_keys
from backstay.console.request_context import Moment, RedirectRequired, Visit
from backstay.console.site import LIVE
from backstay.kube.history.accidents import accidents
from backstay.kube.history.losses import Losses, Scope
from backstay.text.values import Revision

_MOST_COMPARED = 1500
"""The default number of writes to go back when the console compares a file with an earlier revision of the same file.
It is used only if no incident is found in the file's history.
"""


def compared_states(visit: Visit) -> tuple[Moment, Moment] | None:
    """Return the older and newer state specified in the URL, or None if the source has only one state.

    Raise `RedirectRequired` if the URL must change, for example because the states are out of order.
    """
    if not (visit.given("from") or visit.given("to") == LIVE):
        _redirect_to_default(visit)
        return None
    first = visit.moment_of("from")
    last = visit.moment_of("to")
    if not visit.given("from") and visit.dataset.is_repository:
        first = visit.latest_backup
    elif first.is_running:
        _redirect(visit, visit.newest if last.is_running else last, first)
    if last.is_running:
        return first, last
    if not visit.dataset.is_repository:
        first = _with_revision(visit, first)
        last = _with_revision(visit, last)
    if is_older(first, last):
        return first, last
    if is_older(last, first):
        _redirect(visit, last, first)
    _redirect_to_neighbour(visit, last)
    return None


def is_older(one: Moment, other: Moment) -> bool:
    """Check whether the state `one` is older than `other`. Timestamps take precedence over revisions, because revision
    numbers are reused after a restore.
    """
    if one.time is not None and other.time is not None and one.time != other.time:
        return one.time < other.time
    if one.backup is not None and other.backup is not None and one.backup.id != other.backup.id:
        earlier, later = sorted((one.backup, other.backup), key=lambda backup: backup.time)
        if earlier.revision is None or later.revision is None or later.revision < earlier.revision:
            return one.backup is earlier
    return one.number < other.number


def _with_revision(visit: Visit, moment: Moment) -> Moment:
    if moment.revision:
        return moment
    with visit.state(moment) as state:
        return Moment("", int(state.objects.revision))


def _redirect(visit: Visit, first: Moment, last: Moment, **query: str) -> NoReturn:
    raise RedirectRequired(visit.here(**{"from": first.name, "to": last.name, "at": None, "rev": None, **query}))


def _redirect_to_default(visit: Visit) -> None:
    """Redirect to a default comparison when the URL has no `from` parameter. The default normally shows the most recent
    deletion incident, or, if the user selected an older state, the changes that led to that state.
    """
    if not visit.dataset.is_repository:
        _redirect_within_file(visit)
        return
    shown = visit.moment_of("to") if visit.given("to") else visit.moment
    if shown.name not in (visit.latest_backup.name, visit.newest.name):
        _redirect_to_neighbour(visit, shown)
        return
    with visit.state(visit.newest) as state:
        visit.dataset.has_objects = state.has_objects
        is_running = reaches_etcd(visit.site, visit.dataset) or visit.site.finds_etcd(visit.dataset, state.objects)
    present = Moment(LIVE) if is_running else visit.newest
    if visit.dataset.has_objects:
        try:
            with visit.state(present) as state:
                before = visit.named(last_incident(visit, state, is_running=is_running).before)
        except errors.KeyUnavailable:
            before = None  # The readable backups can still be compared.
        if before is not None and (is_running or is_older(before, present)):
            _redirect(visit, before, present, search="1")
    _redirect_by_key_counts(visit, present)


def _redirect_by_key_counts(visit: Visit, present: Moment) -> None:
    """Use the backups' key counts to choose a comparison that is likely to show lost objects, and redirect to it. The
    comparison starts at the previous backup, or earlier if that is needed to include the largest recent drop in the key
    count.

    This is the fallback when the search used by `kube lost` cannot be applied to the data.
    """
    is_running = present.is_running
    backups = visit.site.backups(visit.dataset)
    readable = [backup for backup in backups if backup.keys is not None]
    candidates = [backup for backup in readable if not backup.is_extra][-2:] or readable[:1]
    if (drop := largest_drop(backups, visit.site.clock.now())) is not None:
        candidates.append(drop.before)
        # The keys may have been restored since the drop.
        if not is_running and (lowest := drop.lowest_point(backups)) != backups[-1]:
            _redirect(visit, Moment.of(drop.before), Moment.of(lowest))
    before = Moment.of(min(candidates, key=lambda backup: backup.time))
    if is_running or is_older(before, present):
        _redirect(visit, before, present)
    _redirect_to_neighbour(visit, present)


def _redirect_to_neighbour(visit: Visit, moment: Moment) -> None:
    """Redirect to a comparison of `moment` with the preceding state, or with the following state if there is no earlier
    one. Do not redirect if there is no other state.
    """
    if visit.dataset.is_repository:
        readable = [Moment.of(backup) for backup in visit.site.backups(visit.dataset) if backup.keys is not None]
        states = [*readable, visit.newest]
    else:
        with visit.state(Moment()) as state:
            source = state.objects.source
            stored = range(max(1, source.compact_revision), source.revision + 1)
        states = [Moment("", revision) for revision in (moment.revision - 1, moment.revision + 1) if revision in stored]
    if earlier := [state for state in states if is_older(state, moment)]:
        _redirect(visit, earlier[-1], moment)
    if later := [state for state in states if is_older(moment, state)]:
        _redirect(visit, moment, later[0])


def _redirect_within_file(visit: Visit) -> None:
    until = visit.revision("to") or visit.moment.revision
    with visit.state(Moment()) as state:
        source = state.objects.source
        visit.dataset.has_objects = state.has_objects
        oldest = max(1, source.compact_revision)
        until = until or source.revision
        if visit.dataset.has_objects:
            scope = Scope(namespace=visit.given("ns") or None, with_other_keys=not visit.given("ns"))
            last = next(accidents(Losses(state.objects, scope).after(Revision(oldest))), None)
            oldest = max(oldest, state.index.revision_before(_MOST_COMPARED) if last is None else last.first.revision)
        else:
            oldest = changed_keys.before_last_deletions(source, visit.given("prefix"))
    if oldest < until:
        _redirect(visit, Moment("", oldest), Moment("", until))
    _redirect_to_neighbour(visit, Moment("", until))
