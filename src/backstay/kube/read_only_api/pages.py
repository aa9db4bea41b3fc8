"""Read the objects for an API request one page at a time, converted to the requested API version.

The data does not change, so the continue token is just an offset. The iterator of a list is kept between pages, because
restarting it for each page would take quadratic time.
"""

import itertools
from collections import Counter
from collections.abc import Iterator
from http import HTTPStatus
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.objects import Choice, Objects
from backstay.kube.printers.selectors import Selectors
from backstay.kube.read_only_api.discovery import ServedType
from backstay.kube.read_only_api.status import Failure
from backstay.kube.redaction import redact
from backstay.kube.values import PROBLEMS, KubernetesObject

_WITHOUT_KEY = ("encrypted", "key-missing", "plugin-failed")
_MOST_PAUSED = 8
_MOST_NAMED = 20
"""The maximum number of objects that get an individual warning, because clients print every warning."""


class Page(NamedTuple):
    """One page of results, including objects that cannot be decoded."""

    objects: list[KubernetesObject]
    warnings: list[str]
    next_position: int = 0
    """The offset of the next page, or 0 if this is the last page."""


class Pages:
    """A paginated reader for the objects at one revision. Secret values are redacted unless `show_secrets` is set."""

    def __init__(self, objects: Objects, *, show_secrets: bool) -> None:
        self._objects, self._show_secrets = objects, show_secrets
        self._paused: dict[tuple[Choice, int], Iterator[KeyValue]] = {}

    def one(self, served: ServedType, namespace: str, name: str) -> Page:
        """Return a single object, or raise `Failure` if it does not exist or cannot be decoded."""
        resource = served.resource
        found = self._objects.get(resource, name, namespace) if namespace or not resource.namespaced else None
        if found is None:
            details = {"name": name, "group": resource.group, "kind": resource.resource}
            raise Failure(HTTPStatus.NOT_FOUND, f'{resource.group_resource} "{name}" not found', details)
        found = self._shown(found, served)
        if found.json is None:
            raise Failure(HTTPStatus.INTERNAL_SERVER_ERROR, _warning(found))
        return Page([found], _warnings([found]))

    def page(self, served: ServedType, namespace: str, selectors: Selectors, position: int = 0, limit: int = 0) -> Page:
        """Return up to `limit` matching objects starting at `position`, or all of them if `limit` is 0.

        Raise `Failure` if the encryption key is missing or wrong.
        """
        choice = Choice(served.resource, namespace or None, selectors.name)
        items = self._paused.pop((choice, position), None)
        if items is None:
            items = itertools.islice(self._objects.items(choice), position, None)
        matching, faulty = list[KubernetesObject](), list[KubernetesObject]()
        for next_position, item in enumerate(items, position):
            if limit and len(matching) == limit:
                self._pause(choice, next_position, itertools.chain((item,), items))
                return Page(matching, _warnings(faulty), next_position)
            found = self._shown(self._objects.decode(item), served)
            self._require_key(found, served)
            if is_matching := selectors.fit(found):
                matching.append(found)
            # Always warn about an undecodable object, because it might have matched the selectors.
            if found.json is None or (is_matching and found.problem is not None):
                faulty.append(found)
        return Page(matching, _warnings(faulty))

    def _require_key(self, found: KubernetesObject, served: ServedType) -> None:
        """Fail the list request if the encryption key is missing or wrong, as the API server does. Most clients would
        otherwise show an empty list.
        """
        code = found.problem.code if found.problem is not None else ""
        if code in _WITHOUT_KEY or (code == "decryption-failed" and not self._is_only_damaged(served)):
            way = "start `backstay kube shell` with the --encryption-config that the cluster used at that time"
            raise Failure(HTTPStatus.INTERNAL_SERVER_ERROR, f"{_warning(found)}; {way}")

    def _is_only_damaged(self, served: ServedType) -> bool:
        """Check whether a decryption failure is caused by a single corrupt object rather than a wrong key.

        This is assumed if exactly one object of the type fails to decrypt and at least one other succeeds.
        """
        encrypted = (obj for obj in self._objects.objects(Choice(served.resource)) if obj.encrypted)
        is_readable = Counter(obj.json is not None for obj in encrypted)
        return is_readable[False] == 1 and is_readable[True] > 0

    def _pause(self, choice: Choice, position: int, items: Iterator[KeyValue]) -> None:
        if len(self._paused) == _MOST_PAUSED:
            del self._paused[next(iter(self._paused))]
        self._paused[choice, position] = items

    def _shown(self, found: KubernetesObject, served: ServedType) -> KubernetesObject:
        found = self._objects.in_version(found, served.api_version)
        return found if self._show_secrets else redact(found)


def _warnings(objects: list[KubernetesObject]) -> list[str]:
    faulty = [found for found in objects if found.json is None or found.problem is not None]
    named = [_warning(found) for found in faulty[:_MOST_NAMED]]
    if len(faulty) > _MOST_NAMED:
        named.append(
            f"{len(faulty) - _MOST_NAMED} more objects cannot be fully read; the last one is {faulty[-1].identity}"
        )
    return named


def _warning(found: KubernetesObject) -> str:
    why = PROBLEMS[found.problem.code if found.problem is not None else "no-object"]
    return f"{found.identity}{' cannot be decoded' if found.json is None else ''}: {why}"
