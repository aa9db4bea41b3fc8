"""YAML of Go programs means here what it means to them."""

import pytest

from backstay.formats.go_yaml import load_yaml


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("a: 1\n---\n", {"a": 1}),
        ("---\na: 1\n...\n", {"a": 1}),
        ("a: 1\n---\nb: [\n", {"a": 1}),
        ("a: 12:30\nb: 2026-12-24\nc: 1e3", {"a": "12:30", "b": "2026-12-24", "c": 1000.0}),
        ("a: yes\nb: n\nc: 010\nd: 0o10\ne: ~", {"a": True, "b": False, "c": 8, "d": 8, "e": None}),
        ("{a: 1, a: 2}", {"a": 2}),
        ("", None),
    ],
)  # fmt: skip
def test_the_first_document_counts_with_gos_numbers_and_words(text: str, meant: object) -> None:
    """Go reads only the first YAML document, so etcd starts with a file that ends with `---`."""
    assert load_yaml(text) == meant
    assert load_yaml(text.encode()) == meant


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_of_windows_is_read(encoding: str) -> None:
    assert load_yaml("name: ä\r\n".encode(encoding)) == {"name": "ä"}


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a: 1\nb: [", "line 3"),
        ("\ta: 1", "line 1: the line contains a tab"),
        ("a:\u00a01\nb: 2", "line 1: the line contains a no-break space"),
        ("[" * 5000, "line"),
    ],
)
def test_a_mistake_has_its_line(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        load_yaml(text)
