"""Files of systemd are read as systemd reads them: what it ignores does not count, and what it continues goes on."""

import pytest

from backstay.host.discovery.systemd_syntax import settings, variables, words


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("ETCD_NAME=a\nETCD_NAME=b\n", {"ETCD_NAME": "b"}),
        ("ETCD_DATA_DIR = /data/etcd\n", {"ETCD_DATA_DIR": "/data/etcd"}),
        ("export ETCD_DATA_DIR=/data/etcd\n", {}),
        ("ETCD_NAME=a\r\nETCD_DATA_DIR=/d\r\n", {"ETCD_NAME": "a", "ETCD_DATA_DIR": "/d"}),
        ("# ETCD_NAME=a\n; ETCD_NAME=b\n  #c\nA=1 # no comment\n", {"A": "1 # no comment"}),
        ('A=\'it is\' " two"\nB=it\'s\nC=" a "  \n', {"A": "it is two", "B": "it's", "C": " a "}),
        ('A="a\\"b\\$c\\d"\nB=a\\ \\\nb\nC="x\ny"\n', {"A": 'a"b$c\\d', "B": "a b", "C": "x\ny"}),
        ("no assignment\n9A=1\nA=\n", {"A": ""}),
        ("A=ä\nB=1", {"A": "ä", "B": "1"}),
    ],
)
def test_an_environment_file_has_the_variables_that_a_service_gets(text: str, meant: dict[str, str]) -> None:
    """systemd ignores a line that begins with `export`."""
    assert variables(text.encode()) == meant


def test_a_value_that_is_not_utf8_does_not_count() -> None:
    assert variables(b"# M\xfcller\nA=\xfc\nB=1\n") == {"B": "1"}


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_comment_inside_a_long_command_is_dropped_and_the_command_goes_on(line_end: str) -> None:
    unit = [
        "[Service]",
        "ExecStart=/usr/bin/etcd \\",
        "  --name=a \\",
        "# --data-dir=/old \\",
        "; and this",
        "  --data-dir=/new",
    ]
    found = [each for each in settings(line_end.join(unit).encode()) if each.name == "ExecStart"]
    assert [words(each.value) for each in found] == [["/usr/bin/etcd", "--name=a", "--data-dir=/new"]]


def test_a_unit_may_have_a_mark_and_a_comment_in_any_encoding() -> None:
    unit = b"\xef\xbb\xbf[Unit]\n# M\xfcller\nDescription=M\xfcller\n[Service]\nUser = etcd\nno assignment\n"
    assert [tuple(each) for each in settings(unit)] == [("Service", "User", "etcd")]


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("a  'b c' \"d e\"f", ["a", "b c", "d ef"]),
        ("a\\x20b \\t '\\'' \\d", ["a b", "\t", "'", "\\d"]),
        ("''", [""]),
        ("", []),
    ],
)
def test_words_are_split_like_those_of_a_command(text: str, meant: list[str]) -> None:
    assert words(text) == meant


def test_an_open_quote_is_an_error() -> None:
    with pytest.raises(ValueError, match="an unclosed quote"):
        words("etcd 'x")
