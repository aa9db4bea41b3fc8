"""Lists that do not fit into memory come out as short ones do, and hold little of it."""

import random
import sys
import tracemalloc
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.commands.kube.external_sort import Listing
from backstay.cli.options.shared import Format
from backstay.cli.output.result import show, show_each
from backstay.kube.printers.json_text import json_of
from backstay.kube.printers.objects import as_list, list_in_parts
from backstay.kube.printers.sort_by import sorting_key
from backstay.kube.printers.yaml_text import yaml_of

LITTLE = 5_000


def items(count: int) -> list[dict[str, Any]]:
    chance = random.Random(3)
    return [
        {"metadata": {"name": f"pod-{chance.randrange(count):05}"}, "spec": {"at": number, "é": chance.random()}}
        for number in range(count)
    ]


@pytest.mark.parametrize("path", ["", ".metadata.name", ".spec.at", ".spec.nothing"])
def test_a_list_that_is_spilled_is_the_list_that_is_held(path: str, tmp_path: Path) -> None:
    order = sorting_key(path) if path else None
    every = items(700)
    rows = [(each, [each["metadata"]["name"], "x" * (each["spec"]["at"] % 40), "é"]) for each in every]
    heading = [["NAME", "TEXT", "LAST"]]
    small, large = Listing(order, lambda: tmp_path, LITTLE), Listing(order, lambda: tmp_path)
    assert list(small.rows(heading, rows)) == list(large.rows(heading, rows))
    assert list(small.items(every)) == list(large.items(every)) == (sorted(every, key=order) if order else every)
    texts = [(each, f"{number}") for number, each in enumerate(every)]
    assert list(small.texts(texts)) == list(large.texts(texts))
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_a_table_of_many_rows_holds_few_of_them(tmp_path: Path) -> None:
    def rows(count: int) -> Any:
        return (({"metadata": {}}, ["n" * 50, f"{number:0100}", "last"]) for number in range(count))

    listing = Listing(None, lambda: tmp_path, 100_000)
    list(listing.rows((), rows(1_000)))  # what is loaded for it
    tracemalloc.start()
    try:
        assert sum(1 for _ in listing.rows((), rows(15_000))) == 15_000
        assert tracemalloc.get_traced_memory()[1] < 2_500_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("count", range(4))
def test_a_list_in_parts_is_the_whole_list(count: int) -> None:
    every = [{"a": "{}", "b": ["x\n\ny\n", {"c": None}]}, {"z": " lead\n\n  x\n\n", "y": {}}, {"t": "end\n\n"}][:count]
    assert "".join(list_in_parts(every, json_of, ",\n")) == json_of(as_list(every))
    assert "".join(list_in_parts(every, yaml_of, "\n")) == yaml_of(as_list(every))


@pytest.mark.parametrize("output", [Format.JSON, Format.YAML])
@pytest.mark.parametrize("count", [0, 1, 3])
def test_a_result_that_is_printed_piece_by_piece_is_the_same_text(
    output: Format, count: int, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    every = [{"a": [1, {"b": "x\ny"}], "c": None}, {"d": {}}, "text"][:count]
    for is_terminal in (False, True):
        monkeypatch.setattr(sys.stdout, "isatty", lambda is_terminal=is_terminal: is_terminal)
        show(every, output, lambda: "")
        whole = capsys.readouterr().out
        show_each(iter(every), output)
        assert capsys.readouterr().out == whole
