"""What kubectl itself printed of real clusters, tables and YAML, equals what we print of the same objects.

Three releases; the objects are the API server's own JSON, so nothing but printing is compared here.
"""

import difflib
import json
from datetime import datetime, timedelta

import pytest

from backstay.kube.printers.columns import Context
from backstay.kube.printers.objects import without_managed_fields
from backstay.kube.printers.tables import Options, draw
from backstay.kube.printers.yaml_text import yaml_of
from tests.support.kubernetes.kubectl_output import CASES, cluster, printed, without_ages
from tests.support.samples.kubernetes_cases import ROOT


def drawn(name: str, arguments: list[str], now: datetime) -> str:
    kinds = arguments[0].split(",")
    options = Options(
        wide="wide" in arguments,
        show_labels="--show-labels" in arguments,
        with_namespace="-A" in arguments,
        with_kind=len(kinds) > 1,
    )
    return draw([cluster(name).section(kind) for kind in kinds], options, Context(now))


@pytest.mark.parametrize("name", CASES)
def test_every_table_is_kubectls_own(name: str) -> None:
    tables = list(printed(name, ".txt"))
    wrong, exact = [], 0
    for each in tables:
        # kubectl's clock and the server's differ by a moment, and a long listing takes one.
        ours = [drawn(name, each.arguments, each.at + timedelta(seconds=shift)) for shift in range(-1, 4)]
        exact += each.text in ours
        wanted, got = without_ages(each.text), without_ages(ours[0])
        if each.text not in ours and wanted != got:
            wrong += [each.name, *difflib.unified_diff(wanted, got, n=0, lineterm="")]
    assert len(tables) > 20
    assert not wrong, "\n".join(wrong)[:4000]
    assert exact >= len(tables) / 2, f"only {exact} of {len(tables)} equal byte for byte"


def test_tables_of_every_kind_are_kubectls_own_wide_and_narrow() -> None:
    wrong, kinds = [], set()
    with (ROOT.parent / "kubectl" / "tables.jsonl").open() as file:
        for each in map(json.loads, file):
            ours = drawn("k1.37.2", each["arguments"], datetime.fromisoformat(each["printedAt"]))
            kinds.add(each["arguments"][0])
            if without_ages(ours) != without_ages(each["text"]):
                wrong.append(each["arguments"])
    assert len(kinds) >= 70
    assert not wrong


@pytest.mark.parametrize("name", CASES)
def test_every_yaml_is_kubectls_own(name: str) -> None:
    compared = 0
    for each in printed(name, ".yaml"):
        kind, wanted, *rest = each.arguments
        namespace = rest[rest.index("-n") + 1] if "-n" in rest else ""
        found = next(
            item
            for item in cluster(name).objects[cluster(name).find(kind).group_resource]
            if item["metadata"]["name"] == wanted and item["metadata"].get("namespace", "") == namespace
        )
        if f"apiVersion: {found['apiVersion']}\n" not in each.text:
            continue  # kubectl asked for another version than the stored one
        shown = found if "--show-managed-fields" in rest else without_managed_fields(found)
        assert yaml_of(shown) == each.text, each.name
        compared += 1
    assert compared >= 15


def test_awkward_strings_are_written_as_kubectl_writes_them() -> None:
    values = json.loads((ROOT / "kubectl-strings" / "values.json").read_bytes())
    shown = yaml_of({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, "data": values})
    assert shown == (ROOT / "kubectl-strings" / "expected.yaml").read_text()
