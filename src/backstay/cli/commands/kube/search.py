"""The `backstay kube search` command, which finds objects by text, label, field or JSONPath, optionally including older
revisions.

By default, a match in a Secret is listed without its value.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.commands.kube.hidden_secrets import HiddenSecrets
from backstay.cli.commands.kube.options import kube_options
from backstay.cli.commands.kube.progress import watched
from backstay.cli.context import Call, own_command
from backstay.cli.options.backup_arguments import source_argument
from backstay.errors import ExitStatus
from backstay.jobs.undelete.kept_objects import KeptObjects
from backstay.kube.resource_arguments import warn_if_absent
from backstay.resolve.kube_settings import KubeSettings
from backstay.resolve.sources import find_repository
lazy from backstay.cli.output.object_changes import value_text
lazy from backstay.cli.output.tables import columns
lazy from backstay.formats.mvcc import KeyValue
lazy from backstay.kube import search
lazy from backstay.kube.objects import Choice, Objects
lazy from backstay.kube.printers.objects import without_managed_fields
lazy from backstay.kube.redaction import REDACTED, redact
lazy from backstay.kube.resources import Resource
lazy from backstay.kube.search import Match, Search
lazy from backstay.kube.search_prefilter import may_be_default, sieve_for
lazy from backstay.kube.values import JsonObject, KubernetesObject
lazy from backstay.resolve.point_in_time import period_of_opened
lazy from backstay.sources import key_text

_FOUND_NOTHING = 1
_NO_MATCH = "no matching objects found"
_SECRETS_HIDDEN = "Secret values were not searched; remove --skip-secrets to include them"


class Hit(NamedTuple):
    """A search match and the object in which it was found."""

    object: KubernetesObject
    match: Match


@own_command(
    examples="""
    backstay kube search backup.db registry.example.com/web:1.4
    backstay kube search backup.db --label app=web,tier!=cache -n production
    backstay kube search backup.db pods --field spec.nodeName=node-a
    backstay kube search backup.db deploy --jsonpath .spec.template.spec.volumes[*].secret.secretName
    backstay kube search /var/lib/etcd db-password --history -o json
    """
)
@kube_options
@click.option("--namespace", "-n", help="Search only objects in this namespace.")
@click.option(
    "--label",
    default="",
    metavar="LABELS",
    help="Match objects by label selector, for example `app=web,tier in (a,b),!old`.",
)
@click.option(
    "--field", default="", metavar="FIELDS", help="Match objects by field selector, for example spec.nodeName=node-a."
)
@click.option("--jsonpath", default="", metavar="PATH", help="Match objects that have a value at this JSONPath.")
@click.option("--ignore-case", is_flag=True, help="Ignore case when matching.")
@click.option("--history", is_flag=True, help="Search all retained backups and revisions, including deleted objects.")
@click.option("--managed-fields", is_flag=True, help="Also search metadata.managedFields.")
@click.option("--show-secrets", is_flag=True, help="Show matching Secret values instead of only their names.")
@click.option("--skip-secrets", is_flag=True, help="Do not search Secret values.")
@click.option(
    "--limit", type=click.IntRange(min=1), default=1000, show_default=True, help="Stop after this many matches."
)
@source_argument(before_type=True, before_text=True)
@click.argument("words", nargs=-1, metavar="[TYPE,...] [TEXT]")
def command(
    call: Call,
    *,
    source: str,
    words: tuple[str, ...],
    namespace: str | None,
    label: str,
    field: str,
    jsonpath: str,
    ignore_case: bool,
    history: bool,
    managed_fields: bool,
    show_secrets: bool,
    skip_secrets: bool,
    limit: int,
    kube: KubeSettings,
) -> int | None:
    """Find objects in SOURCE that match all of the specified conditions: TEXT, --label, --field and --jsonpath.

    With --label, --field or --jsonpath, a single argument after SOURCE is interpreted as TYPE, not TEXT. Secret values are also
    searched for TEXT, both as plain text and as base64, but are shown only with --show-secrets. The exit status is 1 if there
    are no matches, or 3 if the most recently backed-up data could not be read.
    """
    types, text = _words(words, has_others=bool(label or field or jsonpath))
    searches = _searches(text, label, field, jsonpath, ignore_case=ignore_case)
    hides_secrets = bool(text) and skip_secrets
    find = partial(
        _hits,
        searches=searches,
        show_secrets=show_secrets and not skip_secrets,
        reads_secrets=bool(text) and not skip_secrets,
        managed=managed_fields,
    )
    wanted = "" if ignore_case else text
    versions = partial(
        _objects, types=types, namespace=namespace, wanted=wanted, history=history, reads_secrets=not skip_secrets
    )
    repository = find_repository(source, kube.sources.access)
    if history and repository is not None and not (repository[1] or kube.sources.at or kube.revision):
        kept = KeptObjects(kube, source, versions, call.reporting)
        hits = _first_hits(call, find(watched(kept.read(), call.reporting, "search")), limit)
        hits.sort(key=lambda hit: hit.object.mod_revision)
        if not hits:
            call.reporting.note(_no_match_text(types, hides_secrets=hides_secrets))
        if len(hits) < limit:
            call.reporting.note(kept.period.describe(call.now()))
    else:
        with kube.open(source, call.reporting) as objects:
            hits = _first_hits(call, find(watched(versions(objects), call.reporting, "search")), limit)
            if not hits:
                _report_no_match(call, objects, types, namespace, hides_secrets=hides_secrets)
    with HiddenSecrets(call.reporting, show_secrets=show_secrets) as secrets:
        for hit in hits:
            secrets.count(hit.object)
        call.show([_plain(match) for match in hits], lambda: _table(hits, history=history))
    return None if hits else _status_without_hits()


def _status_without_hits() -> int:
    return ExitStatus.WARNINGS if invocation.current().has_omissions else _FOUND_NOTHING


def _no_match_text(types: str, *, hides_secrets: bool) -> str:
    return _SECRETS_HIDDEN if hides_secrets and (not types or "secret" in types) else _NO_MATCH


def _first_hits(call: Call, found: Iterator[Hit], limit: int) -> list[Hit]:
    hits = list(islice(found, limit))
    if len(hits) == limit:
        call.reporting.warn(
            f"the search stopped after {limit} matches; increase --limit to see any further matches", limit=limit
        )
    return hits


def _report_no_match(call: Call, objects: Objects, types: str, namespace: str | None, *, hides_secrets: bool) -> None:
    resources = [objects.find(type_name) for type_name in types.split(",") if type_name]
    if not _is_there(objects, resources, namespace):
        warn_if_absent([objects], resources, namespace, call.reporting)
    elif hides_secrets and _has_secrets(objects, resources, namespace):
        call.reporting.note(_SECRETS_HIDDEN)
    else:
        call.reporting.note(_NO_MATCH)
    if period := period_of_opened(objects, call.now()):
        call.reporting.note(f"{period}; to search all retained data, add --history and omit --at")


def _is_there(objects: Objects, resources: list[Resource], namespace: str | None) -> bool:
    """Check whether the source contains any objects of the given types in the namespace."""
    choices = [Choice(resource, namespace) for resource in resources] or [Choice(None, namespace)]
    return any(True for choice in choices for _ in objects.heads(choice))


def _has_secrets(objects: Objects, resources: list[Resource], namespace: str | None) -> bool:
    secrets = objects.resources.find("secrets")
    return secrets is not None and (not resources or secrets in resources) and _is_there(objects, [secrets], namespace)


def _words(words: tuple[str, ...], *, has_others: bool) -> tuple[str, str]:
    if len(words) > 2 or (not words and not has_others):
        raise errors.Usage(
            "exactly one search string is required",
            next_step="put the search string last, and quote it if it contains spaces. You can specify a type such "
            "as `pods` before the string. To search without a string, use --label, --field or --jsonpath",
        )
    if len(words) == 2:
        return words[0], words[1]
    if not words:
        return "", ""
    return (words[0], "") if has_others else ("", words[0])


def _searches(text: str, label: str, field: str, jsonpath: str, *, ignore_case: bool) -> list[Search]:
    try:
        return [
            *([search.for_label(label)] if label else []),
            *([search.for_field(field)] if field else []),
            *([search.for_jsonpath(jsonpath)] if jsonpath else []),
            *([search.for_text(text, ignore_case=ignore_case)] if text else []),
        ]
    except errors.FormatError as problem:
        raise errors.Usage(problem.what, why=problem.why) from problem


def _objects(
    objects: Objects,
    is_unread: Callable[[KeyValue], bool] = lambda item: True,
    *,
    types: str,
    namespace: str | None,
    wanted: str,
    history: bool,
    reads_secrets: bool,
) -> Iterator[KubernetesObject]:
    """Yield the objects to search. An object may be skipped without decoding if its stored value cannot contain the
    search text.

    When searching past versions, the `is_unread` callback is an additional filter: only the versions for which it
    returns True are yielded.
    """
    is_default = bool(wanted) and may_be_default(wanted, objects)
    sieve = sieve_for(wanted, objects.release, shows_secrets=reads_secrets, is_default=is_default)
    chosen = [Choice(objects.find(type_name), namespace) for type_name in types.split(",") if type_name]

    def is_wanted(item: KeyValue) -> bool:
        return is_unread(item) and (sieve is None or sieve.may_hold(item.value))

    for choice in chosen or [Choice(None, namespace)]:
        if history:
            yield from (past.object for past in objects.past(choice, is_wanted=is_wanted) if past.object is not None)
        else:
            yield from objects.objects(choice, sieve=sieve)


def _hits(
    every: Iterator[KubernetesObject], searches: list[Search], *, show_secrets: bool, reads_secrets: bool, managed: bool
) -> Iterator[Hit]:
    """Yield the matches in the objects that satisfy all `searches`. Only the matches of the last search are reported,
    because it is the most specific.

    If `reads_secrets` is set, the last search also examines redacted values. Such a match is reported with its path but
    without its value.
    """

    def searched(json: JsonObject) -> JsonObject:
        return json if managed else without_managed_fields(json)

    *filters, last = searches
    for obj in every:
        given = obj if show_secrets else redact(obj)
        if given.json is None or obj.json is None:
            continue
        item = searched(given.json)
        if not all(list(search(item)) for search in filters):
            continue
        matches = list(last(item))
        if reads_secrets and given is not obj:
            visible = {match.path for match in matches}
            matches += [Match(match.path, REDACTED) for match in last(searched(obj.json)) if match.path not in visible]
        yield from (Hit(given, match) for match in matches)


def _table(hits: list[Hit], *, history: bool) -> str:
    header = ("OBJECT", *(("REVISION",) if history else ()), "PATH", "VALUE")
    rows = [
        (
            str(hit.object.identity),
            *((hit.object.mod_revision,) if history else ()),
            hit.match.path,
            value_text(hit.match.decoded or hit.match.value),
        )
        for hit in hits
    ]
    return columns(header, rows) if rows else ""


def _plain(hit: Hit) -> dict[str, Any]:
    identity = hit.object.identity
    return {
        "key": key_text(hit.object.key),
        "resource": identity.group_resource,
        "namespace": identity.namespace,
        "name": identity.name,
        "revision": hit.object.mod_revision,
        "path": hit.match.path,
        "value": hit.match.value,
    }
