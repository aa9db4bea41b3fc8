"""Templates over many objects: what is printed while they are read is what is printed of all of them at once."""

from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from backstay.errors import FormatError
from backstay.kube.printers.jsonpath import print_listed, read_template
from backstay.kube.printers.objects import as_list


def pod(name: str, images: list[str], **more: Any) -> dict[str, Any]:
    containers = [{"name": f"c{number}", "image": image} for number, image in enumerate(images)]
    return {
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name[0]}},
        "spec": {"containers": containers, **more},
    }


PODS = [
    pod("a1", ["web:1", "log:2"], nodeName="n1"),
    pod("a2", []),
    pod("b1", ["web:2"], nodeName="n2", priority=7, hostNetwork=True),
    {"kind": "Pod", "metadata": {"name": "bare"}},
]

READ_AS_THEY_COME = [
    "{.items[*].metadata.name}",
    "{.items[*].spec.containers[*].image}",
    '{range .items[*]}{.metadata.name}{"\\t"}{.spec.nodeName}{"\\n"}{end}',
    '{range .items[*]}{range .spec.containers[*]}{.image} {end}{"\\n"}{end}',
    "{.kind}: {.items[*].metadata.name}, {.items[*].spec.nodeName}.",
    "{.items[*]['metadata.name', 'spec.nodeName']}",
    '{.items[?(@.spec.nodeName=="n2")].metadata.labels}',
    "{.items[*].metadata['name']}",
    "{..image}",
    "{..metadata.name}",
    "{.items[*].nothing}",
    "{.items[*].spec.priority}{.items[*].spec.hostNetwork}",
    "{range .items[*]}{.nothing}{end}",
    "only text",
]
AT_ONCE = [
    "{.items[0].metadata.name}",
    "{.items}",
    "{.items[-1:].kind}",
    "{..kind}",
    "{@}",
    "{.items[*]['kind']['x', 'y']['a', 'b']}",
]


def arranged(answers: Iterable[tuple[int, list[str]]]) -> Iterator[list[str]]:
    return iter([texts for _, texts in sorted(answers, key=lambda answer: answer[0])])


@pytest.mark.parametrize("text", READ_AS_THEY_COME)
@pytest.mark.parametrize("count", [0, 1, len(PODS)])
def test_streamed_output_equals_the_output_for_the_whole_list(text: str, count: int) -> None:
    template, pods = read_template(text), PODS[:count]
    for as_json, whole in ((False, template.print), (True, template.print_json)):
        parts = print_listed(template, iter(pods), arranged, as_json=as_json)
        assert parts is not None
        assert "".join(parts) == whole(as_list(pods))


@pytest.mark.parametrize("text", AT_ONCE)
def test_a_template_for_the_whole_list_is_not_streamed(text: str) -> None:
    items = iter(PODS)
    assert print_listed(read_template(text), items, arranged, as_json=False) is None
    assert next(items) is PODS[0]


def test_nothing_is_printed_where_one_object_does_not_fit() -> None:
    parts = print_listed(read_template("{.kind}{.items[*].spec.containers[1].image}"), PODS, arranged, as_json=False)
    assert parts is not None
    with pytest.raises(FormatError, match="out of bounds"):
        next(parts)
