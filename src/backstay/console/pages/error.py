"""The error page. It includes the usual navigation and timeline if they can be rendered despite the error."""

import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any

from backstay import errors
from backstay.console.request_context import RedirectRequired, Visit
from backstay.console.responses import Page
from backstay.console.site import Site
from backstay.console.source_cache import StateCache
from backstay.console.time_scale import ruler_of

_NOT_FOUND = (
    errors.KeyNotFound,
    errors.ObjectNotFound,
    errors.PointNotFound,
    errors.ResourceUnknown,
    errors.RevisionCompacted,
    errors.RevisionFuture,
)
_COMMAND_LINE = re.compile(r"(?<![\w-])--[a-z]|`(sudo )?backstay ")
_SUGGESTED_STATE = re.compile(r"`--at ([^`' ]+)`")
_OTHER_STATE = "select a different point on the timeline above, or a backup on the Backups page"
_IN_BROWSER = {
    errors.KeyNotFound.kind.code: "search for the key on the Keys page, or select a different time",
    errors.ObjectNotFound.kind.code: "search for the name at the top of this page, or select a different time",
    errors.ResourceUnknown.kind.code: "select a kind on the Objects page",
    errors.RevisionCompacted.kind.code: "select a later revision on the timeline above",
    errors.RevisionFuture.kind.code: "select an earlier revision on the timeline above",
}


def is_about_request(problem: errors.BackstayError) -> bool:
    """Check whether the error was caused by a request for something invalid or nonexistent, rather than by an
    unreadable source.
    """
    return isinstance(problem, (*_NOT_FOUND, errors.Usage))


def page(
    site: Site, cache: StateCache, parts: Sequence[str], query: Mapping[str, str], problem: errors.BackstayError
) -> Page:
    """Render the error page for `problem`, which was raised while rendering the requested page."""
    status = HTTPStatus.NOT_FOUND if isinstance(problem, _NOT_FOUND) else HTTPStatus.BAD_REQUEST
    dataset = site.datasets.get("".join(parts[:1]))
    if dataset is None:
        return Page("problem.html", {"problem": problem, **_advice(problem, None)}, status)
    given = {name: value for name, value in query.items() if name != "as"}
    asked = Visit(site, cache, dataset, parts[1:], given)
    newest = Visit(site, cache, dataset, parts[1:], {name: given[name] for name in given if name not in ("at", "rev")})
    values = {"problem": problem, **_advice(problem, asked)}
    if is_about_request(problem):  # For other errors, the source itself may be unreadable.
        for visit in (asked, newest):
            if scale := _scale(visit):
                return visit.page("problem.html", problem.what, **values, **scale)._replace(status=status)
    return newest.page("problem.html", problem.what, **values)._replace(status=status)


def _advice(problem: errors.BackstayError, visit: Visit | None) -> dict[str, Any]:
    """Adapt an error's suggested next step for the browser, because error messages refer to command-line options that
    are not available there.
    """
    step, label, states = problem.next_step, "Next step", []
    if isinstance(problem, errors.KeyUnavailable):
        step = ""  # The template provides its own advice for this error.
    elif step and _COMMAND_LINE.search(step):
        if visit is not None and visit.dataset.backups and isinstance(problem, errors.PointNotFound | errors.Usage):
            typed = [name for name in ("from", "to") if visit.given(name) and visit.given(name) in problem.what]
            name = typed[0] if typed else "at"
            states = [(at, visit.here(**{name: at, "rev": None})) for at in _SUGGESTED_STATE.findall(step)]
            step = _OTHER_STATE
        elif problem.kind.code in _IN_BROWSER:
            step = _IN_BROWSER[problem.kind.code]
        else:
            label = "Next step (run any commands on the console’s host, and restart the console to change an option)"
    return {"next_step": step, "step_label": label, "suggested_states": states}


def _scale(visit: Visit) -> dict[str, Any]:
    """Return the template variables for the timeline, or an empty dict if the requested point in time cannot be read."""
    try:
        with visit.state() as state:
            return {"ruler": ruler_of(visit, state), "moment": visit.moment, "revision": int(state.objects.revision)}
    except errors.BackstayError, RedirectRequired:
        return {}
