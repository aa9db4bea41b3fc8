"""Resolve command-line arguments such as `pods web`, `deploy,svc`, `all`, `pod/web` or `/registry/pods/default/web` to
objects.

As in kubectl, the arguments are either types followed by names, or TYPE/NAME pairs. Full etcd keys are also accepted.
In `ask`, the namespace is `default` unless the user selects another or all namespaces. This module also prints a hint
to stderr when no objects match.
"""

import difflib
from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.telemetry import Reporter
from backstay.text.escapes import escaped
lazy from backstay.kube.excluded import Excluded
lazy from backstay.kube.keys import PREFIXES, Layout
lazy from backstay.kube.objects import Choice, Objects
lazy from backstay.kube.objects.inventory import inventory
lazy from backstay.kube.resources import Resource
lazy from backstay.kube.values import KubernetesObject
lazy from backstay.sources import Selection

DEFAULT_NAMESPACE = "default"
_COMPARED = 2000
"""The maximum number of names that are compared by similarity for a "did you mean" suggestion, so that errors are
reported quickly.
"""
_MOST_NAMED = 5


class ObjectRequest(NamedTuple):
    """A request for all objects of a resource type, one named object, or one etcd key."""

    resource: Resource | None = None
    name: str = ""
    key: str = ""


@dataclass(frozen=True, slots=True)
class Question:
    """The objects requested on one command line. A `namespace` of None means all namespaces."""

    requests: tuple[ObjectRequest, ...]
    namespace: str | None

    @property
    def is_single(self) -> bool:
        """Whether a single object was requested by name or key, in which case it is printed without an enclosing List."""
        return len(self.requests) == 1 and bool(self.requests[0].name or self.requests[0].key)

    def found(self, request: ObjectRequest, objects: Objects) -> Iterator[KubernetesObject]:
        """Yield the objects that match a request, in key order. Raise `ObjectNotFound` if a requested name or key does
        not exist.
        """
        if request.key:
            yield objects.look_up(request.key)
            return
        resource = request.resource
        if resource is None:
            return
        namespace = self.namespace if resource.namespaced else None
        if request.name and (namespace is not None or not resource.namespaced):
            one = objects.get(resource, request.name, namespace or "")
            if one is None:
                raise not_found(resource, request.name, namespace, objects)
            yield one
            return
        is_empty = True
        for obj in objects.objects(Choice(resource, namespace, request.name or None)):
            is_empty = False
            yield obj
        if request.name and is_empty:
            raise not_found(resource, request.name, None, objects)


def ask(words: Sequence[str], objects: Objects, *, namespace: str | None, everywhere: bool) -> Question:
    """Parse the resource arguments of a command. Raise `Usage` if they are malformed, or `ResourceUnknown` if a type
    does not exist.
    """
    if not words:
        raise errors.Usage(
            "a resource type or an etcd key is required",
            next_step="specify a type, such as pods, or a key, such as /registry/pods/default/web",
        )
    where = None if everywhere else (namespace or DEFAULT_NAMESPACE)
    if any(word.startswith("/") for word in words):
        return Question(tuple(ObjectRequest(key=word) for word in words), where)
    if any("/" in word for word in words):
        return Question(tuple(_slashed(word, objects) for word in words), where)
    resources = tuple(
        dict.fromkeys(resource for word in words[0].split(",") if word for resource in _meant(word, objects))
    )
    if not resources:
        raise errors.Usage(
            "a resource type or an etcd key is required",
            next_step="specify a type, such as pods, or a key, such as /registry/pods/default/web",
        )
    names = tuple(dict.fromkeys(words[1:]))
    if not names:
        return Question(tuple(ObjectRequest(resource) for resource in resources), where)
    return Question(tuple(ObjectRequest(resource, name) for resource in resources for name in names), where)


def _slashed(word: str, objects: Objects) -> ObjectRequest:
    kind, slash, name = word.partition("/")
    if not slash or not kind or not name or "," in kind:
        raise errors.Usage(
            f"{word!r} is not in TYPE/NAME format",
            next_step="specify every object as TYPE/NAME (pods/web), or specify one type followed by names (pods web db)",
        )
    if "/" in name:
        # Treat an argument such as `services/default/web` as an etcd key without its prefix.
        return ObjectRequest(key=word)
    return ObjectRequest(objects.find(kind), name)


def _meant(word: str, objects: Objects) -> tuple[Resource, ...]:
    category = objects.resources.in_category(word) if word == "all" or not objects.layout.resources.find(word) else ()
    return tuple(dict.fromkeys(category)) or (_type(word, objects),)


def not_found(resource: Resource, name: str, namespace: str | None, objects: Objects) -> errors.BackstayError:
    """Build an `ObjectNotFound` error with a hint, such as another namespace that contains an object with the same name."""
    what = f'{resource.group_resource} "{name}" not found'
    where = f"namespace {namespace}" if namespace else f"revision {objects.revision}"
    return errors.ObjectNotFound(what, where=where, next_step=_hint(resource, name, namespace, objects))


def _hint(resource: Resource, name: str, namespace: str | None, objects: Objects) -> str:
    """Return a hint for a missing object: another namespace that has it, the revision at which it was deleted, or a
    similar name. Return an empty string if none applies.
    """
    others: list[str] = []
    for head in objects.heads(Choice(resource)):
        identity = head.identity
        if identity.name == name:
            return f"it exists in namespace {identity.namespace}; use {fragment('-n {}', identity.namespace)}"
        if namespace is None or identity.namespace == namespace:
            others.append(identity.name)
    for prefix in objects.layout.prefixes if namespace is not None or not resource.namespaced else ():
        key = objects.layout.key(resource, name, namespace or "", prefix=prefix)
        deleted = [past.revision for past in objects.history(key) if past.object is None]
        if deleted:
            is_held = deleted[-1] > objects.source.compact_revision
            way = (
                f"; use {fragment('--revision {}', deleted[-1] - 1)} to view it"
                if is_held
                else ", and its last version has been compacted; try an older backup"
            )
            return f"it was deleted at revision {deleted[-1]}{way}"
    begins = [candidate for candidate in others if candidate.startswith(name)]
    near = begins or difflib.get_close_matches(name, others[:_COMPARED], 1)
    return f"did you mean {near[0]}?" if near else ""


IsAdded = Callable[["Resource", str, str], bool]
"""A function that checks whether an object that is missing from the source exists in the live cluster, given its
resource, namespace and name.
"""


class Wanted(NamedTuple):
    """A selection of objects: all objects of `resources`, or only those in `keys` if it is not empty."""

    resources: tuple[Resource, ...] = ()
    keys: frozenset[bytes] = frozenset()


def chosen(words: Sequence[str], objects: Objects, namespace: str | None, is_added: IsAdded | None = None) -> Wanted:
    """Parse the arguments of `kube export`, which are either resource types or individual objects in any namespace.

    Raise `ResourceUnknown` or `ObjectNotFound` if a type or object does not exist, and `Usage` if a name matches
    objects in several namespaces.
    """
    words = [part for word in words for part in parts_of(word)]
    slashed = ["/" in word for word in words]
    if any(slashed):
        if not all(slashed):
            raise errors.Usage(
                "resource types (pods) and individual objects (pods/web) cannot be mixed in one command",
                next_step="run the command twice: once for the types and once for the objects",
            )
        named = [_one(word, objects, namespace, is_added) for word in words]
    elif len(words) > 1 and not all(_is_type(word, objects) for word in words[1:]):
        named = [_one(f"{words[0]}/{word}", objects, namespace, is_added) for word in words[1:]]
    else:
        return Wanted(tuple(dict.fromkeys(resource for word in words for resource in _meant(word, objects))))
    return Wanted(tuple(dict.fromkeys(resource for resource, _ in named)), frozenset(key for _, key in named))


def requests_of(words: Sequence[str]) -> tuple[tuple[str, str], ...]:
    """Parse resource arguments into (type, name) pairs without resolving them, for searching backups that may not
    contain the objects.
    """
    requests = []
    for word in (part for argument in words for part in parts_of(argument)):
        kind, _, name = word.partition("/")
        if not kind or "/" in name:
            layout = Layout(PREFIXES)
            identity = next(filter(None, map(layout.identify, layout.candidates(word))), None)
            kind, name = (identity.group_resource, identity.name) if identity is not None else (word, "")
        requests.append((kind, name))
    return tuple(requests)


def parts_of(word: str) -> list[str]:
    """Split a comma-separated argument such as `deploy,svc` or `cm/app,cm/web`. etcd keys are not split because they
    may contain commas.
    """
    parts = [part for part in word.split(",") if part]
    is_list = "/" not in word or all(part.count("/") == 1 for part in parts)
    return parts if is_list and not word.startswith("/") else [word]


def replaced(
    words: Sequence[str], objects: Objects, namespace: str | None
) -> tuple[frozenset[bytes], frozenset[bytes]]:
    """Resolve the arguments of `--overwrite` to etcd keys. Return two sets: the objects that were specified by name,
    and the objects that were selected by their type.

    Errors from `chosen` are propagated.
    """
    single, whole = set[bytes](), set[bytes]()
    for word in (part for argument in words for part in parts_of(argument)):
        found = chosen((word,), objects, namespace)
        single |= found.keys
        for resource in () if found.keys else found.resources:
            scope = namespace if resource.namespaced else None
            whole |= {head.key for head in objects.heads(Choice(resource, scope))}
    return frozenset(single), frozenset(whole)


def _type(word: str, objects: Objects) -> Resource:
    """Resolve a resource type name, or raise `ResourceUnknown`. The error includes a hint if the argument is actually a
    namespace.
    """
    try:
        return objects.find(word)
    except errors.BackstayError as problem:
        if objects.get(objects.find("namespaces"), word) is None:
            raise
        raise errors.ResourceUnknown(
            problem.what, why=f"{word} is a namespace", next_step=f"select the namespace with {fragment('-n {}', word)}"
        ) from problem


def _is_type(word: str, objects: Objects) -> bool:
    try:
        objects.find(word)
    except errors.BackstayError:
        return False
    return True


def _one(word: str, objects: Objects, namespace: str | None, is_added: IsAdded | None) -> tuple[Resource, bytes]:
    kind, _, name = word.partition("/")
    if not kind or "/" in name:
        found = objects.look_up(word)
        return objects.find(found.identity.group_resource), found.key
    resource = objects.find(kind)
    heads = list(objects.heads(Choice(resource, namespace if resource.namespaced else None, name)))
    place = namespace if namespace and resource.namespaced else ""
    if not heads and is_added is not None and is_added(resource, place, name):
        return resource, objects.layout.key(resource, name, place)
    if not heads:
        raise not_found(resource, name, namespace if resource.namespaced else None, objects)
    if len(heads) > 1:
        namespaces = _some([head.identity.namespace for head in heads])
        raise errors.Usage(
            f"{len(heads)} {resource.resource} are named {name}",
            why=f"in {namespaces}",
            next_step="select a namespace with -n NAMESPACE",
        )
    return resource, heads[0].key


def _some(names: Sequence[str]) -> str:
    """Format the first few names, followed by the number omitted."""
    more = f" and {len(names) - _MOST_NAMED} more" if len(names) > _MOST_NAMED else ""
    return ", ".join(names[:_MOST_NAMED]) + more


def compared(
    words: Sequence[str], before: Objects, after: Objects, namespace: str | None
) -> tuple[list[Resource], list[str]]:
    """Parse TYPE or TYPE/NAME arguments into resource types and object names. Raise `ObjectNotFound` if a named object
    exists in neither of the two sources being compared.
    """
    resources = [find_in_either(word.partition("/")[0], before, after) for word in words]
    names = [word.partition("/")[2] for word in words]
    for resource, name in zip(resources, names, strict=True):
        choice = Choice(resource, namespace if resource.namespaced else None, name)
        if name and not any(any(objects.heads(choice)) for objects in (before, after)):
            raise not_found(resource, name, choice.namespace, before)
    return resources, names


def find_in_either(text: str, before: Objects, after: Objects) -> Resource:
    """Resolve a resource name in either source, because a custom resource may be defined in only one of them."""
    try:
        return after.find(text)
    except errors.BackstayError:
        return before.find(text)


def warn_if_absent(
    sources: Sequence[Objects], resources: Sequence[Resource], namespace: str | None, reporting: Reporter
) -> bool:
    """Warn if the sources do not contain any of the requested objects, and return whether a warning was shown. Empty
    sources do not produce a warning.
    """
    names = [resource.group_resource for resource in resources]
    wanted = namespace if any(resource.namespaced for resource in resources) or not resources else None
    found = []
    for source in sources:
        _ = source.resources  # Load the CRDs so that custom resources can be identified.
        if wanted and _has_objects_in(source, names, wanted):
            return False
        found.append(inventory(source.source.keys(Selection(), source.settings.at), source.layout))
    if any(counted.has(names, wanted) for counted in found):
        return False
    what = next((text for counted in found if (text := counted.text(names, wanted))), "")
    if not what:
        return False
    meant = " and ".join(names) or "objects"
    where = f" in namespace {wanted}" if wanted is not None else ""
    reporting.warn(escaped(f"there are no {meant}{where}; {what}"), code="nothing-chosen")
    return True


def _has_objects_in(objects: Objects, resources: Sequence[str], namespace: str) -> bool:
    """Check whether `namespace` contains an object of one of `resources`, or of any type if `resources` is empty.

    If the source is a repository, other namespaces are not read.
    """
    return any(
        head.identity.namespace == namespace and (not resources or head.identity.group_resource in resources)
        for head in objects.heads(seek=objects.seek([namespace]))
    )


def report_none_found(
    question: Question, resources: Sequence[Resource], objects: Objects, reporting: Reporter, *, is_chosen: bool
) -> None:
    """Report that no resources were found, with a hint about where matching objects exist.

    `is_chosen` is true if the user specified a label or field selector.
    """
    asked = [request.resource for request in question.requests if request.resource is not None]
    if is_chosen:
        choices = (Choice(resource, question.namespace if resource.namespaced else None) for resource in asked)
        if rest := sum(1 for choice in choices for _ in objects.heads(choice)):
            reporting.note(
                "No resources match these selectors. Without --selector and --field-selector, the command would "
                f"find {rest}"
            )
            return
    others: list[str] = []
    if question.namespace is None or not any(resource.namespaced for resource in resources):
        reporting.note("No resources found")
    else:
        heads = (head for resource in asked if resource.namespaced for head in objects.heads(Choice(resource)))
        others = sorted({head.identity.namespace for head in heads})
        hint = (
            escaped(
                f"; matching resources exist in other namespaces: {_some(others)} (add -n NAMESPACE, or -A for all)"
            )
            if others
            else ""
        )
        reporting.note(f"No resources found in {question.namespace} namespace{hint}.")
    if not others:
        warn_if_absent([objects], resources, None, reporting)


def excluded_by(
    words: Sequence[str],
    objects: Objects,
    namespace: str | None,
    is_in_cluster: Callable[[Resource, str], bool] = lambda resource, name: False,
) -> Excluded:
    """Parse the `--exclude` arguments.

    Raise `Usage`, `ResourceUnknown` or `ObjectNotFound` for an invalid argument, so that a typo does not silently fail
    to exclude an object.
    """
    names = set()
    for word in (part for argument in words for part in parts_of(argument) or [argument]):
        kind, slash, name = word.partition("/")
        if not kind.strip(",") or (slash and not name) or "/" in name:
            raise errors.Usage(
                f"{word!r} is not in TYPE or TYPE/NAME format",
                where="--exclude",
                next_step="specify a type or an object as you would for kubectl: secrets, configmap/app, namespace/test",
            )
        resources = (objects.find(kind),) if name else chosen((kind,), objects, None).resources
        for resource in resources:
            if name and not any(objects.heads(Choice(resource, None, name))) and not is_in_cluster(resource, name):
                raise not_found(resource, name, None, objects)
            names.add((resource.group_resource, name))
    if namespace and ("namespaces", namespace) in names:
        raise errors.Usage(f"the namespace {namespace} is both selected and excluded", where="--exclude")
    return Excluded(frozenset(names))


def refuse_excluded(excluded: Excluded, objects: Objects, resources: Sequence[Resource], keys: Set[bytes]) -> None:
    """Raise `Usage` if the user excluded an object that they also selected individually, or excluded all of the selected types."""
    identities = filter(None, map(objects.layout.identify, sorted(keys)))
    both = [str(identity) for identity in identities if excluded.has(identity)]
    if resources and all((resource.group_resource, "") in excluded.names for resource in resources):
        both.append(f"the type {resources[0].group_resource}")
    if both:
        raise errors.Usage(f"{both[0]} is both selected and excluded", where="--exclude")
