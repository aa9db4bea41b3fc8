"""Merged runs in place of those that they replace: only for whole rows, in the order of commits, and each once."""

from dataclasses import replace

import pytest

from backstay.crypto.object_encryption import ObjectClass
from backstay.repository.lineage.maintenance_changes import Row
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference
from backstay.repository.lineage.point_states import MergedRow, as_stored, replaced_by, resolve, rows_by_first_run
from tests.support.backups.sample_repository import BEGIN


def run(name: str) -> RunReference:
    return RunReference(ObjectClass.STATE, name, len(name))


def row(merged: str, *replaces: str) -> MergedRow:
    return MergedRow(Row(merged, replaces), run(merged), 9, BEGIN)


def resolved(chain: str, *rows: MergedRow) -> str:
    return " ".join(each.name for each in resolve([run(name) for name in chain.split()], rows_by_first_run(rows)))


@pytest.mark.parametrize(
    ("chain", "result"),
    [
        ("a b c d", "a m d"),
        ("b c", "m"),
        ("a b", "a b"),  # the point ends inside the row
        ("c d", "c d"),
        ("b x c", "b x c"),
        ("b x", "b x"),
        ("c b", "c b"),
    ],
)
def test_a_merged_run_replaces_a_whole_row_and_no_part_of_one(chain: str, result: str) -> None:
    assert resolved(chain, row("m", "b", "c")) == result


def test_the_first_commit_wins_among_overlapping_rows() -> None:
    """A later one must not need runs that a sweep has deleted because of the first."""
    later, earlier = row("m", "a", "b"), row("n", "b", "c")
    assert resolved("a b c", earlier, later) == "a n"
    assert resolved("a b c", later, earlier) == "m c"


def test_rows_of_merged_runs_are_replaced_too() -> None:
    rows = row("m", "a", "b"), row("n", "c", "d"), row("o", "m", "n"), row("p", "o", "e")
    assert resolved("a b c d e f", *rows) == "p f"


def test_a_merged_run_is_used_once() -> None:
    """Else a forged row could make a point that has no end."""
    assert resolved("a b c d", row("m", "a", "b"), row("m", "c", "d")) == "m c d"
    assert resolved("a b c", row("c", "a", "b")) == "a b c"
    assert resolved("a b c", row("m", "a", "b"), row("a", "m", "c")) == "m c"


INNER, OUTER = row("m", "a", "b"), row("n", "m", "c")


def point() -> Manifest:
    """A point whose runs a, b and c were merged in two steps."""
    plain = Manifest("0" * 16, 3, "", None, BACKUP, "prod", BEGIN, 1, (run("n"),), (), b"")
    return replace(plain, replaced={"m": (run("a"), run("b")), "n": (run("m"), run("c"))})


@pytest.mark.parametrize(
    ("stored", "proven", "read"),
    [
        ("a b c m n", (), "a b c"),  # a merge can be forged
        ("a b c n", (), "a b c"),
        ("a b c m n", (OUTER,), "n"),
        ("a b c m", (OUTER,), "a b c"),  # proven, but not there
        ("a b c m n", (INNER,), "m c"),
        ("a c m n", (), "m c"),
        ("a b n", (), "n"),
    ],
)
def test_the_original_runs_are_read_until_a_merge_is_proven_or_they_are_gone(
    stored: str, proven: tuple[MergedRow, ...], read: str
) -> None:
    sizes = {name: len(name) for name in stored.split()}
    runs = as_stored(point(), sizes, {each.id for each in proven}).runs
    assert " ".join(each.name for each in runs) == read


def test_a_merged_run_can_be_compared_only_while_all_that_it_replaces_is_there() -> None:
    assert [each.name for each in replaced_by(INNER, point(), {"a": 1, "b": 1}, ())] == ["a", "b"]
    for sizes in ({"a": 1}, {"b": 1}, {"a": 1, "b": 2}):
        assert replaced_by(INNER, point(), sizes, ()) == ()
