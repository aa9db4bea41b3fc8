"""Builds the CLI command that prints the objects in a list or search result.

The console's search matches more than any single command does: kinds, namespaces, annotations and table cells. The
command therefore depends on how the objects were found, and is omitted if no command would print the same objects.
"""

from backstay.console.request_context import Visit
from backstay.console.responses import Words
from backstay.console.search import WITHOUT_NAMESPACE, Found, is_about
from backstay.console.search_query import Question
from backstay.console.source_cache import State
from backstay.sources import key_text
from backstay.sources.selection import Selection
from backstay.sources.tombstones import deleted_keys

_NAMED = 10
"""The maximum number of objects that a command lists by key."""


def list_words(visit: Visit, kind: str, *options: str) -> Words:
    """Return the command that lists the objects of `kind`, or that counts the objects of each kind if `kind` is empty."""
    if not kind:
        return visit.command("kube", "counts", "SOURCE", *_where(visit))
    return visit.command("kube", "get", "SOURCE", *(_where(visit) or ("-A",)), *options, given=(kind,))


def search_words(visit: Visit, question: Question, found: Found) -> Words:
    """Return the command that best approximates a console search. This is normally `kube search`, which matches a
    single search string against names and values.
    """
    named = next(iter(question.kinds), "")
    kind, rest = visit.given("kind") or named, [word for word in question.words if word != named]
    text = question.in_values()[1] if not named or " " in question.text else "".join(rest[-1:])
    options: list[str] = []
    for option, is_field in (("--label", False), ("--field", True)):
        if conditions := [condition.text for condition in question.conditions if condition.is_field is is_field]:
            options.append(f"{option}={','.join(conditions)}")
    if not text and not options:
        return list_words(visit, kind)
    given = [kind, text] if kind or options else [text]
    options += [*_where(visit), "--ignore-case", *(["--history"] if found.deleted else [])]
    return visit.command("kube", "search", "SOURCE", *options, given=given if text else given[: bool(kind)])


def same_words(visit: Visit, state: State, question: Question, found: Found) -> Words:
    """Return a command that prints the objects in `found`, or an empty tuple if there is no equivalent command."""
    if not found.rows:
        return _deleted_words(visit, state, question, found) if found.deleted else ()
    if _is_plain_search(visit, state, question, found):
        return search_words(visit, question, found)
    for word, kind in question.kinds.items():
        folders = [group.folder for group in state.object_groups if is_about(group.identity, kind, visit.given("ns"))]
        if set(state.index.rows(folders)) == set(found.rows):
            return list_words(visit, word)
    keys = [state.index.key(row) for row in found.rows]
    if len(keys) <= _NAMED:
        return visit.command("kube", "get", "SOURCE", given=[key_text(key) for key in keys])
    pattern = _pattern(question)
    return visit.command("keys", "SOURCE", given=(pattern.text,)) if _existing(state, pattern) == set(keys) else ()


def _is_plain_search(visit: Visit, state: State, question: Question, found: Found) -> bool:
    """Check whether `kube search` could reproduce this search. It can match objects either by text in their values or
    by label and field selectors.
    """
    kind, text = question.in_values()
    if visit.given("ns") == WITHOUT_NAMESPACE:
        return False
    if found.places is not None:
        return bool(text) and not question.conditions and len(question.kinds) == bool(kind) and not found.has_cells
    if not question.conditions or len(question.kinds) < len(question.words) or len(question.words) > 1:
        return False
    items = state.items(sorted(state.index.key(row) for row in found.rows[:_NAMED]))
    shown = [state.shown(state.objects.decode(item)).json or {} for item in items]
    return all(condition.fits_selector(item) for item in shown for condition in question.conditions)


def _deleted_words(visit: Visit, state: State, question: Question, found: Found) -> Words:
    pattern, objects = _pattern(question), state.objects
    gone = deleted_keys(objects.source, pattern, objects.settings.at)
    if {objects.layout.identify(key.key) for key in gone} == set(found.deleted):
        return visit.command("keys", "SOURCE", "--deleted", given=(pattern.text,))
    if len(found.deleted) > 1:
        return ()
    (only,) = found.deleted
    where = ("-n", only.namespace) if only.namespace else ()
    return visit.command("kube", "history", "SOURCE", *where, given=(only.group_resource, only.name))


def _pattern(question: Question) -> Selection:
    """Return a selection that matches keys containing the search terms in order."""
    words = (key_text(word.encode("utf-8", "surrogateescape")) for word in question.words)
    return Selection.parse(f"**{'**'.join(words)}**")


def _existing(state: State, selection: Selection) -> set[bytes]:
    return set(filter(selection.matches, map(state.index.key, range(len(state.index)))))


def _where(visit: Visit) -> Words:
    return ("-n", visit.given("ns")) if visit.given("ns") not in ("", WITHOUT_NAMESPACE) else ()
