"""Values that few objects have are printed so that nothing of them is lost, and otherwise as kubectl 1.37 prints them."""

from datetime import UTC, datetime
from typing import Any

import pytest
import yaml

from backstay.kube.printers.columns import Context
from backstay.kube.printers.custom_columns import draw_custom_columns, read_custom_columns
from backstay.kube.printers.field_selectors import read_field_selector
from backstay.kube.printers.kinds.custom import custom_columns
from backstay.kube.printers.sort_by import sorting_key
from backstay.kube.printers.tables import Options, Section, draw
from backstay.kube.printers.yaml_text import yaml_of

NOW = Context(datetime(2026, 1, 1, tzinfo=UTC))


@pytest.mark.parametrize(
    "text", ["caf\x85 au lait", "a\n\x85b\n", "\x85", "<<", "a\r\nb\r\n", "\ufeffa\u2028b", " \n "]
)
def test_yaml_is_read_as_the_text_that_it_was_written_from(text: str) -> None:
    """kubectl's YAML loses the character U+0085; ours must not."""
    value = {"data": {"text": text, text: [text]}}
    assert yaml.load(yaml_of(value), yaml.BaseLoader) == value
    assert "\x85" not in yaml_of(value)
    assert "\n  <<:" not in yaml_of(value)  # such a key is an instruction to merge, and refused


def custom_row(kind: str, value: Any) -> str:
    column = {"name": "Shown", "type": kind, "jsonPath": ".spec.x"}
    definition = {"spec": {"versions": [{"name": "v1", "additionalPrinterColumns": [column]}]}}
    item = {"metadata": {"name": "a"}, "spec": {"x": value}}
    table = draw([Section(custom_columns(definition, "v1"), [item], "thing")], Options(headers=False), NOW)
    return table.removeprefix("a").strip()


def test_columns_of_custom_resources_show_odd_values_as_the_server_does() -> None:
    assert custom_row("number", 100_000_000) == custom_row("number", 1e8) == "100000000"
    assert (custom_row("number", 1234567.5), custom_row("number", 1e21)) == ("1.2345675e+06", "1e+21")
    assert (custom_row("string", None), custom_row("integer", None)) == ("<no value>", "")


def test_custom_columns_distinguish_empty_from_missing() -> None:
    columns = read_custom_columns("A:.a,B:.b,C:.c,D:.d")
    table = "".join(draw_custom_columns(columns, [{"a": "", "c": 10**20, "d": 1}], headers=False))
    assert table == "      <none>   1e+20   1\n"


def test_a_label_that_is_not_there_leaves_its_column_empty() -> None:
    section = Section(custom_columns(None, "v1")[:1], [{"metadata": {"name": "a", "labels": {"b": "1"}}}], "thing")
    assert draw([section], Options(label_columns=("x.y/c", "b")), NOW) == "NAME   C     B\na            1\n"


def test_sizes_are_sorted_however_they_are_written() -> None:
    sizes = ["1Ti", "2e9", "1Gi", "500Mi", "1500M", "7E2", "100u"]
    claims = sorted(({"size": each} for each in sizes), key=sorting_key(".size"))
    assert [each["size"] for each in claims] == ["100u", "7E2", "500Mi", "1Gi", "1500M", "2e9", "1Ti"]


@pytest.mark.parametrize(
    ("selector", "item"),
    [
        ("spec.unschedulable=false", {"kind": "Node"}),
        ("spec.hostNetwork!=true", {"kind": "Pod", "spec": {}}),
        ("spec.hostNetwork=false", {"kind": "Pod", "spec": {}}),
        ("status.successful=0", {"kind": "Job", "status": {}}),
        ("status.successful=2", {"kind": "Job", "status": {"succeeded": 2}}),
        ("source=kubelet", {"kind": "Event", "source": {"component": "kubelet", "host": "node-1"}}),
        ("source=kubelet", {"kind": "Event", "source": {}, "reportingComponent": "kubelet"}),
    ],
)
def test_field_selectors_use_the_values_that_the_server_computes(selector: str, item: dict[str, Any]) -> None:
    """The API server computes fields such as `spec.unschedulable=false`; the stored objects do not have them."""
    assert read_field_selector(selector).fits(item)
    assert not read_field_selector(selector.replace("=", "=x", 1).replace("!=x", "=x")).fits(item)
