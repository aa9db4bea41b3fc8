"""The page for one key at a point in time, showing its value next to the previous value, and its known versions."""

import functools
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from backstay import errors
from backstay.console.object_versions import Field, fields_between
from backstay.console.request_context import Moment, Visit
from backstay.console.responses import Answer, Output
from backstay.console.restore_commands import keys_back, object_back
from backstay.console.source_cache import State
from backstay.console.text_diff import side_by_side
from backstay.console.text_format import estimate, stamp
from backstay.console.time_scale import ruler_of
from backstay.console.value_format import MOST_LINES, Value, shortened, value_of
from backstay.formats.mvcc import Record
from backstay.sources import key_bytes, key_text
from backstay.text.values import LeaseId, hex_id


class KeyVersion(NamedTuple):
    """One version of a key. `number` is etcd's version counter, or 0 for a deletion. `time` estimates the write time
    from the surrounding backups.
    """

    number: int
    revision: int
    time: str
    fields: Sequence[Field]
    target: str
    is_here: bool


def page(visit: Visit) -> Answer:
    """Render the page `/CLUSTER/key?k=KEY`."""
    name = visit.given("k")
    key = key_bytes(name)
    if not key:
        raise errors.KeyNotFound(
            "the URL does not specify a key in `k=`",
            next_step="go back to the previous page and select a key from the list",
        )
    if form := visit.given("as"):
        is_raw = form == "raw"
        words = visit.command("get", "SOURCE", *(("--as", "raw") if is_raw else ("--history",)), given=(name,))
        return Output(
            words,
            form,
            name.rpartition("/")[2] or "value",
        )
    with visit.state() as state:
        here = int(state.objects.revision)
        records = list(state.objects.source.versions(key))
        numbers = [record.revision.main for record in records]
        holding = functools.partial(visit.moment_holding, numbers, state.objects.source.compact_revision)
        shown = [record for record in records if record.revision.main <= here]
        if not shown:
            raise errors.KeyNotFound(f"the key {name} does not exist", where=f"revision {here}")
        puts = [record for record in shown if not record.revision.tombstone]
        present = _value(visit, state, puts[-1:])
        before = _value(visit, state, puts[-2:-1])
        is_visible = present is not None and present.form != "hidden"
        values: dict[str, Any] = {
            "moment": visit.moment,
            "revision": here,
            "key": key_text(key),
            "value": None if present is None else shortened(present),
            "size": len(puts[-1].item.value) if puts else 0,
            "version": puts[-1].item.version if puts else 0,
            "lease": hex_id(puts[-1].item.lease) if puts and puts[-1].item.lease else "",
            "lease_time": _lease_time(state, shown[-1]),
            "created": puts[-1].item.create_revision if puts else 0,
            "is_deleted": shown[-1].revision.tombstone,
            "versions": _versions(visit, state, records, here, holding),
            "pairs": [],
            "is_diff_cut": False,
            "is_unchanged": is_visible and len(puts) > 1 and puts[-1].item.value == puts[-2].item.value,
            "back": "",
        }
        if shown[-1].revision.tombstone and puts:
            values["back"] = _restore_command(visit, state, key, holding(puts[-1].revision.main), overwrites=False)
        elif len(puts) > 1:
            values["back"] = _restore_command(visit, state, key, holding(puts[-2].revision.main), overwrites=True)
        ruler = ruler_of(visit, state)
    if before is not None and present is not None and not visit.given("only"):
        pairs = side_by_side(before.lines, present.lines)
        if any(pair.is_change for pair in pairs):
            values["pairs"], values["is_diff_cut"] = pairs[:MOST_LINES], len(pairs) > MOST_LINES
        values["older"], values["newer"] = puts[-2], puts[-1]
    words = visit.command("get", "SOURCE", "--history", given=(name,))
    return visit.page("key.html", key_text(key), current="keys", words=words, ruler=ruler, **values)


def _lease_time(state: State, record: Record) -> str:
    """Describe the remaining TTL of a key's lease. Return an empty string if the key has no lease or the source is not
    a running etcd.
    """
    if state.live is None or not record.item.lease:
        return ""
    try:
        found = state.live.lease(LeaseId(record.item.lease))
    except errors.BackstayError:  # etcd may reject the request if the user cannot read all keys attached to the lease.
        return ""
    if found.ttl_seconds < 0:
        return "The lease has expired."
    return (
        f"The lease has a TTL of {found.granted_ttl_seconds:,} s and expires in {found.ttl_seconds:,} s unless a "
        "client renews it."
    )


def _restore_command(visit: Visit, state: State, key: bytes, moment: Moment, *, overwrites: bool) -> str:
    """Return the command that restores the key's value as of `moment` to the running cluster."""
    identity = state.objects.layout.identify(key)
    if identity is not None and identity.resource:
        return object_back(visit, identity, moment, overwrites=overwrites)
    return keys_back(visit, [key], moment, overwrites=overwrites)


def _value(visit: Visit, state: State, found: Sequence[Record]) -> Value | None:
    if not found:
        return None
    return value_of(found[0].item, state.objects, show_secrets=state.show_secrets, form=visit.given("form"))


def _written(visit: Visit, revision: int) -> str:
    """Estimate when a revision was written from the times of the surrounding backups. Without backups the result is
    empty, because etcd does not store timestamps.
    """
    backups = [backup for backup in visit.site.backups(visit.dataset) if backup.revision is not None]
    later = next((number for number, backup in enumerate(backups) if (backup.revision or 0) >= revision), len(backups))
    before, after = (
        stamp(neighbours[0].time) if neighbours else ""
        for neighbours in (backups[later - 1 : later], backups[later:][:1])
    )
    return estimate(before, after)


def _versions(
    visit: Visit, state: State, records: Sequence[Record], here: int, holding: Callable[[int], Moment]
) -> list[KeyVersion]:
    shown = max((record.revision.main for record in records if record.revision.main <= here), default=0)
    found = []
    before: Value | None = None
    for version in records:
        revision = version.revision.main
        value = (
            None
            if version.revision.tombstone
            else value_of(version.item, state.objects, show_secrets=state.show_secrets)
        )
        at, exact = holding(revision)[:2]
        found.append(
            KeyVersion(
                0 if value is None else version.item.version,
                revision,
                _written(visit, revision),
                fields_between(before, value) if before is not None and value is not None else (),
                visit.here(at=at, rev=exact, only=None),
                revision == shown,
            )
        )
        before = value
    return found[::-1]
