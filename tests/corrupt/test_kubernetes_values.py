"""Hostile values of Kubernetes objects end as labelled output: some of what `tests.support.kubernetes.kubernetes_fuzz` does for
hours.

The values that once broke something are here by seed.
"""

import json

import pytest

from backstay.formats.mvcc import KeyValue
from tests.support.kubernetes.kubernetes_fuzz import ValueExerciser, ValueMutator, corpus

SAMPLE = 120


@pytest.fixture(scope="module")
def items() -> list[KeyValue]:
    return corpus()


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_corrupt_values_are_labelled_and_never_raise(seed: int, items: list[KeyValue]) -> None:
    examiner = ValueExerciser()
    for good, hostile in ValueMutator(items, seed).items(SAMPLE):
        examiner.examine(good, hostile)


@pytest.mark.parametrize("depth", [199, 201, 900, 100_000])
def test_deeply_nested_json_counts_as_damaged_and_does_not_overflow_the_stack(depth: int) -> None:
    """Python parses JSON that is nested 300 levels deep, but recursive printers run out of stack."""
    value = b'{"kind":"ConfigMap","apiVersion":"v1","data":' + b'{"a":' * depth + b"1" + b"}" * (depth + 1)
    item = KeyValue(b"/registry/configmaps/shop/a", 1, 2, 1, value)
    good = item._replace(value=json.dumps({"kind": "ConfigMap", "apiVersion": "v1"}).encode())
    ValueExerciser().examine(good, item)
