"""The timeline at the top of a page: its markers, and the URL to load when the user moves a marker."""

from collections.abc import Sequence

from backstay import errors
from backstay.console.charts import Ruler, Scale, ruler_of_revisions, ruler_of_times
from backstay.console.request_context import Moment, Visit
from backstay.console.source_cache import State
from backstay.console.text_format import full_moment


def ruler_of(visit: Visit, state: State, *moments: Moment, names: Sequence[str] = ()) -> Ruler:
    """Build the timeline with a marker for each of `moments`, or for the request's point in time if none are given.

    `names` are the URL parameters that correspond to the markers. Only markers with a name can be moved.
    """
    flags = moments or (visit.moment,)
    names = names or (() if moments else ("at" if visit.dataset.is_repository else "rev",))
    newest = state.objects.source.revision
    if visit.dataset.is_repository:
        backups = visit.site.backups(visit.dataset)
        times = [backup.time for backup in backups]
        places = [moment.time or (moment.backup.time if moment.backup else times[-1]) for moment in flags]
        found = ruler_of_times(times, places, visit.dataset.spans)
    else:
        found = ruler_of_revisions(*_revisions(state), [moment.revision or newest for moment in flags])
    texts = [full_moment(moment.time) if moment.time else f"revision {moment.number or newest:,}" for moment in flags]
    named = (flag._replace(name=name, text=text) for flag, name, text in zip(found.flags, names, texts, strict=False))
    return found._replace(flags=(*named, *found.flags[len(names) :]))


def moved(visit: Visit) -> str:
    """Return the URL of the current page after the user has moved a marker on the timeline.

    The query parameter `move` identifies the marker, and `place` is its new position: a number from 0 to 1, `prev` or
    `next`.
    """
    name, position = visit.given("move"), visit.given("place")
    query: dict[str, str | int | None] = {"move": None, "place": None, "after": None}
    step = {"prev": -1, "next": 1}.get(position)
    share = 0.0 if step else _share(position)
    if not visit.dataset.is_repository:
        with visit.state(Moment()) as state:
            first, last = _revisions(state)
        wanted = (visit.revision(name) or last) + step if step else first + round(share * (last - first))
        return visit.here(**{**query, name: min(last, max(first, wanted))})
    backups = visit.site.backups(visit.dataset)
    if name == "at":
        query["rev"] = None
    if backups and step:
        shown = visit.moment if name == "at" else visit.moment_of(name)
        number = next((number for number, backup in enumerate(backups) if backup == shown.backup), len(backups) - 1)
        if not shown.is_backup and shown.is_after_backup == (step < 0):
            # The state being shown lies between backups, and a step in this direction leads to `shown.backup` itself.
            step = 0
        query[name] = backups[min(len(backups) - 1, max(0, number + step))].at
    elif backups:
        scale = Scale.of([backup.time for backup in backups])
        query[name] = min(backups, key=lambda backup: abs(scale.share(backup.time) - share)).at
    return visit.here(**query)


def _revisions(state: State) -> tuple[int, int]:
    """Return the first and last revision on the timeline of a source without timestamps."""
    source = state.objects.source
    return max(1, source.compact_revision), source.revision


def _share(text: str) -> float:
    """Parse a timeline position and clamp it to the range 0 to 1. Raise `Usage` if it is not a number."""
    try:
        return min(1.0, max(0.0, float(text)))
    except ValueError:
        raise errors.Usage(
            f"`{text}` is not a valid position on the timeline",
            where="place",
            next_step="set `place=` in the URL to a number between 0 and 1",
        ) from None
