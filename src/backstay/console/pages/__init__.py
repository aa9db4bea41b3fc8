"""Routes URLs such as `/CLUSTER` and `/CLUSTER/objects` to their pages."""

from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus

from backstay import errors
from backstay.console.pages import backup, backups, changes, clusters, key, keys, members, object, objects, size
from backstay.console.pages.error import is_about_request
from backstay.console.request_context import Visit
from backstay.console.responses import Answer, Page, Redirect
from backstay.console.site import Site
from backstay.console.source_cache import StateCache
from backstay.console.time_scale import moved
from backstay.console.urls import address

_PAGES: dict[str, Callable[[Visit], Answer]] = {
    "": backups.page,
    "backup": backup.page,
    "objects": objects.page,
    "object": object.page,
    "keys": keys.page,
    "key": key.page,
    "changes": changes.page,
    "members": members.page,
    "size": size.page,
}


def page_of(site: Site, cache: StateCache, parts: Sequence[str], query: Mapping[str, str]) -> Answer:
    """Return the page for a URL path, given as a list of segments. Read errors and `RedirectRequired` are propagated."""
    if not parts:
        first = next(iter(site.datasets))
        return Redirect(address(first)) if len(site.datasets) == 1 else clusters.page(site)
    dataset, found = site.datasets.get(parts[0]), _PAGES.get("".join(parts[1:2]))
    if dataset is None or found is None:
        return Page("absent.html", {"names": list(site.datasets)}, HTTPStatus.NOT_FOUND)
    if len(parts) == 1 and not dataset.is_repository:
        return Redirect(address(dataset.name, "objects"))
    source = dataset.source
    try:
        return _answer(found, Visit(site, cache, dataset, parts[1:], query))
    except errors.BackstayError as problem:
        if is_about_request(problem) or not site.fails_over(dataset, source):
            raise
    return _answer(found, Visit(site, cache, dataset, parts[1:], query))


def _answer(page: Callable[[Visit], Answer], visit: Visit) -> Answer:
    return Redirect(moved(visit)) if visit.given("move") else page(visit)
