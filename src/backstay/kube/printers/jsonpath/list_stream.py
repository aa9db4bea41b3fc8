"""Evaluate a JSONPath template over a streamed List without keeping its objects in memory.

kubectl prints the first part of a template for all objects, then the second part, and so on. To match this order, an
`Arrange` function buffers the output until the last object has been read. As with kubectl, no output is printed if the
template fails for any object. Expressions that need the whole list, such as `{.items[0]}` or `{.items}`, are not
supported by this module.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from backstay.errors import FormatError
from backstay.kube.printers.json_text import json_of
from backstay.kube.printers.jsonpath.evaluator import Template, value_text, walk
from backstay.kube.printers.jsonpath.nodes import (
    Constant,
    Field,
    Filter,
    Part,
    Path,
    Range,
    Recursive,
    Slice,
    Union,
    Wildcard,
)
from backstay.kube.printers.objects import as_list
from backstay.kube.values import JsonObject

type Arrange = Callable[[Iterable[tuple[int, list[str]]]], Iterator[list[str]]]
"""A function that performs a stable sort of output chunks by their sequence number."""

_ITEMS = Field("items")
_EVERY = Slice(None, None, None, is_one=False)
"""The parsed form of `[*]`."""


class _Writing(NamedTuple):
    """An output format for the values that a path matches."""

    one: Callable[[Any], str]
    begin: str
    between: str
    end: str
    nothing: str


def _one_of_a_list(value: Any) -> str:
    return json_of([value]).removeprefix(_JSON.begin).removesuffix("\n]")


_TEXT = _Writing(value_text, "", " ", "", "")
_JSON = _Writing(_one_of_a_list, "[\n    ", ",\n    ", "\n]\n", "[]\n")


class _Question(NamedTuple):
    """A JSONPath expression from one part of the template, which is evaluated separately for each object as if it were
    the only item in the list. `body` is the loop body of a `range`, and None for other expressions.
    """

    part: int
    path: Path
    body: Template | None


def print_listed(
    template: Template, items: Iterable[JsonObject], arrange: Arrange, *, as_json: bool
) -> Iterator[str] | None:
    """Stream the output of `template` for a List of `items`, or return None if the template needs all items at once.

    Raise `FormatError` if the template cannot be evaluated.
    """
    questions: list[_Question] = []
    for number, part in enumerate(template.parts):
        path, body = (part.path, Template(part.body)) if isinstance(part, Range) else (part, None)
        if not _is_fixed(path):
            paths = _of_each(path)
            if not paths:
                return None
            questions += (_Question(number, candidate, body) for candidate in paths)
    return _printed(template.parts, questions, items, arrange, as_json=as_json)


def _printed(
    parts: tuple[Part, ...], questions: list[_Question], items: Iterable[JsonObject], arrange: Arrange, *, as_json: bool
) -> Iterator[str]:
    writing = _JSON if as_json else _TEXT

    def answers() -> Iterator[tuple[int, list[str]]]:
        for item in items:
            for number, (part, path, body) in enumerate(questions):
                found = walk(path, [[item]])
                if found:
                    write = writing.one if body is None else body.print_json if as_json else body.print
                    yield number, [str(part), *map(write, found)]

    by_part = itertools.groupby(arrange(answers()), lambda answer: int(answer[0]))
    asked = {question.part for question in questions}
    found = next(by_part, None)  # Fetching the first result reads all of the objects.
    for number, part in enumerate(parts):
        if found is not None and found[0] == number:
            texts = (text for answer in found[1] for text in answer[1:])
            yield from texts if isinstance(part, Range) else _joined(texts, writing)
            found = next(by_part, None)
        elif number not in asked:
            alone, whole = Template((part,)), as_list(())
            yield alone.print_json(whole) if as_json else alone.print(whole)
        elif not isinstance(part, Range):
            yield writing.nothing


def _joined(texts: Iterator[str], writing: _Writing) -> Iterator[str]:
    yield writing.begin + next(texts)
    for text in texts:
        yield writing.between + text
    yield writing.end


def _is_fixed(path: Path) -> bool:
    """Check whether a JSONPath expression gives the same result regardless of the items in the List."""
    first = path.nodes[0] if path.nodes else None
    return isinstance(first, Constant) or (isinstance(first, Field) and first != _ITEMS)


def _of_each(path: Path) -> list[Path]:
    """Rewrite a JSONPath expression for a whole List as equivalent expressions that can be evaluated on one item at a
    time. Return an empty list if that is not possible.
    """
    first = path.nodes[0] if path.nodes else None
    second = path.nodes[1] if len(path.nodes) > 1 else None
    if first == _ITEMS and (second == _EVERY or isinstance(second, Wildcard | Filter)):
        return _without_unions(path.nodes[1:])
    if isinstance(first, Recursive) and isinstance(second, Field) and second != _ITEMS:
        try:
            return [] if walk(path, [as_list(())]) else _without_unions(path.nodes)
        except FormatError:
            return []
    return []


def _without_unions(nodes: tuple[Any, ...]) -> list[Path]:
    if any(isinstance(node, Constant) for node in nodes):
        # A path that contains a constant cannot be evaluated one object at a time. A string constant is printed once
        # for the whole list, and would be repeated for each object.
        return []
    indexes = [position for position, node in enumerate(nodes) if isinstance(node, Union)]
    if not indexes:
        return [Path(nodes)]
    if len(indexes) > 1:
        return []
    index = indexes[0]
    found = [_without_unions((*nodes[:index], *path.nodes, *nodes[index + 1 :])) for path in nodes[index].paths]
    return list(itertools.chain.from_iterable(found)) if all(found) else []
