"""The list that opens from each count on the Changes page. It shows all objects or keys with one type of change, 100 per page."""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.pagination import ROWS, part_of
from backstay.console.request_context import Moment, Visit
from backstay.console.text_format import counted
from backstay.kube.compare import Change
from backstay.kube.values import Identity
from backstay.sources import key_bytes, key_text

_VERBS = {Change.RECREATED: "recreated"}


class Entry(NamedTuple):
    """An object or key that differs between two states. `identity` is None for a plain key. For an object that is being
    deleted, `remark` describes what is blocking the deletion.
    """

    change: Change
    key: bytes
    identity: Identity | None = None
    remark: str = ""


def wanted_change(visit: Visit) -> Change | None:
    """Return the change type that the URL asks to list, or None for the summary. Raise `Usage` if the type is invalid."""
    try:
        return Change(visit.given("list")) if visit.given("list") else None
    except ValueError:
        known = ", ".join(change.value for change in Change)
        raise errors.Usage(
            f"`{visit.given('list')}` is not a valid change type",
            where="list",
            next_step=f"set `list=` to one of {known}",
        ) from None


def target_of(visit: Visit, entry: Entry, first: Moment, last: Moment) -> str:
    """Return the URL of the page that shows an object or key in one of the two compared states. Return an empty string
    if it exists only in the running etcd.
    """
    moment = first if entry.change is Change.DELETED or last.is_running else last
    if entry.change is Change.CREATED and last.is_running:
        return ""
    if entry.identity is None:
        return visit.link("key", k=key_text(entry.key), at=moment.at, rev=moment.revision)
    return visit.object(entry.identity, at=moment.at, rev=moment.revision)


def contents(
    visit: Visit, entries: Sequence[Entry], change: Change, noun: str, first: Moment, last: Moment
) -> dict[str, Any]:
    """Return the template variables for `change_list.html`. `entries` must be sorted by key."""
    listed = [entry for entry in entries if entry.change is change]
    after = key_bytes(visit.given("after"))
    begin = bisect_right(listed, after, key=lambda entry: entry.key) if after else 0
    return {
        "heading": f"{counted(len(listed), f'{noun} was', f'{noun}s were')} {_VERBS.get(change, change.value)}",
        "rows": [
            (entry, key_text(entry.key), target_of(visit, entry, first, last)) for entry in listed[begin : begin + ROWS]
        ],
        "part": part_of(visit, begin, len(listed), lambda position: listed[position].key),
    }
