"""The page for an error, with the navigation and the scale of other pages if they can be shown in spite of the error."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any

from backstay import errors
from backstay.console.request_context import RedirectRequired, Visit
from backstay.console.responses import Page
from backstay.console.site import Site
from backstay.console.source_cache import StateCache
from backstay.console.time_scale import ruler_of

_NOT_FOUND = {
    kind.code
    for kind in (
        errors.KEY_NOT_FOUND, errors.OBJECT_NOT_FOUND, errors.POINT_NOT_FOUND, errors.RESOURCE_UNKNOWN,
        errors.REVISION_COMPACTED, errors.REVISION_FUTURE,
    )
}  # fmt: skip


def page(
    site: Site, cache: StateCache, parts: Sequence[str], query: Mapping[str, str], problem: errors.BackstayError
) -> Page:
    """The page for `problem`, an error that the page at this address raised."""
    status = HTTPStatus.NOT_FOUND if problem.kind.code in _NOT_FOUND else HTTPStatus.BAD_REQUEST
    dataset = site.datasets.get("".join(parts[:1]))
    if dataset is None:
        return Page("problem.html", {"problem": problem}, status)
    given = {name: value for name, value in query.items() if name != "as"}
    asked = Visit(site, cache, dataset, parts[1:], given)
    newest = Visit(site, cache, dataset, parts[1:], {name: given[name] for name in given if name not in ("at", "rev")})
    if problem.kind.code in _NOT_FOUND or problem.kind is errors.USAGE:  # otherwise the source itself may be unreadable
        for visit in (asked, newest):
            if scale := _scale(visit):
                return visit.page("problem.html", problem.what, problem=problem, **scale)._replace(status=status)
    return newest.page("problem.html", problem.what, problem=problem)._replace(status=status)


def _scale(visit: Visit) -> dict[str, Any]:
    """The time scale of a page; empty if its moment does not exist."""
    try:
        with visit.state() as state:
            return {"ruler": ruler_of(visit, state), "moment": visit.moment, "revision": int(state.objects.revision)}
    except errors.BackstayError, RedirectRequired:
        return {}
