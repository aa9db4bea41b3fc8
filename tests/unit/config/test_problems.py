"""More than a hundred generated mistakes: each is refused with its file, its line, and what to write instead."""

import re
from pathlib import Path
from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from backstay.config.parser import LARGEST_FILE, LONGEST_LINE, Reading, check_file, read, read_file
from backstay.errors import BackstayError

FILE = "deploy/backstay.toml"
RECIPIENT = "age1mwp9q5q40wk7kczq4txyh9t4nkckc0vmzlt0p2ec87ml7uykcq6qtljyct"
GOOD = f"""\
# An example that has nothing wrong.
state_dir = "/var/lib/backstay"

[tiers.payments]
like = "critical"
every = "10m"
keep = "60d"
rto = "4m"
rpo = "10m"

[repositories.near]
location = "sftp://backup@storage.example/srv/etcd"
site = "fra"

[repositories.plain]
form = "plain"
location = "file:///srv/plain"
recipients = ["{RECIPIENT}"]

[clusters.eu]
endpoints = ["https://10.0.0.11:2379"]
cacert = "/pki/ca.crt"
cert = "/pki/client.crt"
key = "/pki/client.key"
user = "backup"
site = "ber"
tier = "payments"
repositories = ["near", "plain"]
"""
CLUSTER = (
    "endpoints", "cacert", "cert", "key", "user", "site", "tier", "repositories", "companions", "companion_recipients",
)  # fmt: skip
REPOSITORY = ("location", "form", "site", "recipients", "identity")
TIER = ("like", "every", "keep", "rto", "rpo")
HEADERS = {"[tiers.payments]": TIER, "[repositories.near]": REPOSITORY, "[clusters.eu]": CLUSTER}


class Case(NamedTuple):
    """One mistake: the line of GOOD that is replaced, by what, what is suggested, and which of the new lines is named."""

    old: str
    new: str
    suggestion: str
    at: int = 0


def line(key: str) -> str:
    """The first line of GOOD that gives `key`."""
    return next(each for each in GOOD.splitlines() if each.startswith(f"{key} ="))


def misspelled(word: str) -> list[str]:
    """As hands slip: a letter left out, two swapped, one doubled."""
    middle = len(word) // 2
    return [
        word[:middle] + word[middle + 1 :],
        word[: middle - 1] + word[middle] + word[middle - 1] + word[middle + 1 :],
        word[:middle] + word[middle] + word[middle:],
    ]


UNKNOWN_KEYS = [
    Case(header, f'{header}\n{wrong} = "x"', f"did you mean `{key}`?", at=1)
    for header, keys in HEADERS.items()
    for key in keys
    for wrong in misspelled(key)
    if len(key) > 3 and wrong not in keys
]
OTHER_WORDS = [
    Case(header, f"{header}\n{wrong} = 1", suggestion, at=1)
    for header, wrong, suggestion in (
        ("[repositories.near]", "secret_key", "the environment"),
        ("[repositories.near]", "zzz", "remove the key"),
        ("[clusters.eu]", "cert-file", "`cert`"),
        ("[clusters.eu]", "username", "`user`"),
        ("[clusters.eu]", "password", "the environment"),
        ("[clusters.eu]", "token", "the environment"),
        ("[clusters.eu]", '"a \\n b"', "remove the key"),
    )
]
PERIODS = [
    Case(line(key), f"{key} = {wrong}", suggestion)
    for key in ("every", "keep", "rto", "rpo")
    for wrong, suggestion in (
        ('"7 Tage"', "use a duration such as 15m"),
        ('"3M"', "use 3min or 3mo"),
        ('"90s"', "whole number of minutes"),
        ('"7"', "use a duration such as 15m"),
        ("15", '"15m" for minutes'),
        ('""', "set a value"),
        ("true", "a quoted duration"),
        ("07:32:00", "in quotes"),
    )
]
PATHS = [
    Case(
        line("location"),
        'location = "s3://b/p?endpoint=https://h&path-style=maybe"',
        "see docs/reference/configuration.md",
    ),
    Case(line("location"), 'location = "s3://b/p?endpoint=http://h"', "add the `allow-http=yes`"),
    Case(line("location"), 'location = "s3://b/p?endpoint=h:9000"', "use `endpoint=https://h:9000`"),
    Case(line("user"), 'companions = ["kubadm"]', '"kubeadm"'),
    Case(line("user"), 'companions = "kubeadm"', '["kubeadm"]'),
    Case(line("user"), f'companion_recipients = ["{RECIPIENT}"]', 'companions = ["kubeadm"]'),
    Case(
        line("user"),
        'companions = ["kubeadm"]\ncompanion_recipients = ["ssh-ed25519 AAAA"]',
        "copy the complete public key",
        at=1,
    ),
    Case(line("state_dir"), 'state_dir = "state"', '"/var/lib/state"'),
    Case(line("state_dir"), 'alert = "ops"', '"ops@example.org"'),
    Case(line("state_dir"), "state-dir = 1", "`state_dir`"),
    Case(
        "[repositories.near]",
        '[repositories.near]\nidentity = "operator.key"',
        'write "/etc/backstay/operator.key"',
        at=1,
    ),
    Case("[repositories.near]", '[repositories.near]\nidentity = "AGE-SECRET-KEY-1QQ"', "in a file", at=1),
    Case("[repositories.near]", '[repositories.near]\nevery = "1h"', "choose a different tier", at=1),
    Case("[repositories.near]", '[repositories.near]\nkeep = "7d"', 'keep = "60d"', at=18),
    Case("[repositories.near]", "[repositories.near]\nrequires_copy = true", "add a second repository", at=18),
    Case("[repositories.near]", '[repositories.near]\nlock = "yes"', "use true without quotes", at=1),
    Case("[repositories.near]", "[repositories.near]\nlock = 0", "use false", at=1),
    Case("[repositories.plain]", "[repositories.plain]\nlock = true", "remove `lock`", at=1),
    Case("[repositories.near]", '[repositories.near]\nalert = "ops@example.org"', "top of the file", at=1),
    Case("[repositories.near]", "[repositories.near]\nkeep_daily = 7", "add a [tiers.own] table", at=1),
    Case(line("state_dir"), 'location = "/srv"', "move the key into a [repositories."),
    Case("[repositories.plain]", "[repositories.plain]\nrequires_copy = false", "remove `requires_copy`", at=1),
    Case("[repositories.plain]", '[repositories.plain]\nevery = "1 hr 5"', "use a duration such as 15m", at=1),
    Case("[repositories.plain]", '[repositories.plain]\nevery = "1d"\nkeep = "6h"', 'keep = "1d"', at=2),
    Case("[repositories.plain]", '[repositories.plain]\nidentity = "/keys/operator"', "remove `identity`", at=1),
]
VALUES = [
    Case(old, f"{old.partition(' = ')[0]} = {wrong}", suggestion, *at)
    for old, wrong, suggestion, *at in (
        (line("like"), '"critcal"', '"critical"'),
        (line("like"), '"payments"', "one of development"),
        (line("location"), '"stfp://backup@storage.example/srv"', "docs/reference"),
        (line("location"), '"s3a://bucket/etcd"', '"s3://bucket/etcd"'),
        (line("location"), '"s3:///etcd"', "specify the bucket"),
        (line("location"), '"sftp://u:secret@h/d"', "docs/reference"),
        (line("location"), '"backups"', '"/srv/backups"'),
        (line("location"), '"$HOME/backups"', '"/mine/backups"'),
        (line("location"), '"ssh://backup@nas/srv/etcd"', "sftp://backup@nas/srv/etcd"),
        (line("location"), '"file://backups"', "docs/reference"),
        (line("location"), '"/srv/plain/"', "a different location", 5),
        (line("location"), "[]", "in quotes"),
        (line("form"), '"plane"', '"plain"'),
        (line("form"), '"zip"', "repository, plain"),
        (line("recipients"), f'"{RECIPIENT}"', f'["{RECIPIENT}"]'),
        (line("recipients"), f'["{RECIPIENT[:-1]}"]', "copy the complete public key"),
        (line("recipients"), '["AGE-SECRET-KEY-1ABC"]', "use the public key"),
        (line("recipients"), "[]", "at least one"),
        (line("endpoints"), '"https://a:1,https://b:1"', '["https://a:1", "https://b:1"]'),
        (line("endpoints"), '["https://10.0.0.11"]', '"https://10.0.0.11:2379"'),
        (line("endpoints"), '["tcp://10.0.0.11:2379"]', '"https://10.0.0.11:2379"'),
        (line("endpoints"), '["https://10.0.0.11:99999"]', "at most 65535"),
        (line("endpoints"), '["https://a:1/health"]', '"https://a:1"'),
        (line("endpoints"), '["https//10.0.0.11:2379"]', '"https://10.0.0.11:2379"'),
        (line("location"), '"~/backups"', "/backups"),
        (line("location"), '"./backups"', '"/srv/backups"'),
        (line("endpoints"), '["https://root:pw@a:1"]', "BACKSTAY_PASSWORD"),
        (line("endpoints"), '["https://a:1", "https://a:1"]', "remove the duplicate"),
        (line("endpoints"), "[1]", '"1"'),
        (line("endpoints"), "{ a = 1 }", '["...", "..."]'),
        (line("cacert"), '"ca.crt"', '"/etc/kubernetes/pki/etcd/ca.crt"'),
        (line("cert"), '"~/client.crt"', "/client.crt"),
        (line("user"), '"root:hunter2"', '"root"'),
        (line("site"), '"Frankfurt am Main"', "Frankfurt-am-Main"),
        (line("tier"), '"paymnets"', '"payments"'),
        (line("tier"), '"prod"', '"production"'),
        (line("repositories"), '["naer", "plain"]', '"near"'),
        (line("repositories"), '["near", "near"]', "remove the duplicate"),
        (line("repositories"), '"near, plain"', '["near", "plain"]'),
    )
]
STRUCTURE = [
    Case("[clusters.eu]", "[cluster.eu]", "did you mean `clusters`?"),
    Case("[clusters.eu]", "[clusters.'e u']", "rename it to e-u"),
    Case("[clusters.eu]", "[[clusters.eu]]", "[clusters.eu]"),
    Case("[tiers.payments]", '[tiers.critical]\n[tiers.payments]', "rename the tier to own-critical"),
    Case(line("every"), 'every = "2h"', 'every = "10m"'),
    Case(line("rpo"), 'rpo = "1m"', 'rpo = "5m"'),
    Case(line("keep"), 'keep = "5m"', 'keep = "10m"'),
    Case(line("recipients"), "", "[\"age1...\"]", at=-3),
    Case(line("form"), "", "backstay recipient", at=2),
    Case(line("location"), "", "location =", at=-1),
    Case(line("endpoints"), "", "endpoints =", at=-1),
    Case(line("tier"), "", "tier =", at=-7),
    Case(line("repositories"), "", "repositories =", at=-8),
    Case(line("cert"), "", "cert = ", at=1),
    Case(line("key"), "", "key = ", at=-1),
]  # fmt: skip
SYNTAX = [
    Case(line("every"), "every = 10m", "quote strings"),
    Case(line("every"), "every = tenminutes", "in quotes"),
    Case(line("every"), 'every "10m"', "key = "),
    Case(line("every"), 'every: "10m"', "key = "),
    Case(line("every"), 'every = "10m', "add the closing quote"),
    Case(line("every"), 'every = "10m" keep = "1d"', "each key on a separate line"),
    Case(line("every"), 'every = "\\d"', "backslash"),
    Case(line("every"), f"{line('every')}\n{line('every')}", "remove the duplicate", at=1),
    Case("[clusters.eu]", "[clusters.eu", "close the header"),
    Case("[clusters.eu]", "[repositories.near]", "merge the two tables"),
    Case(line("every"), f'every = "{"x" * LONGEST_LINE}"', "each element on a separate line"),
]
CASES = [*UNKNOWN_KEYS, *OTHER_WORDS, *PERIODS, *PATHS, *VALUES, *STRUCTURE, *SYNTAX]


def spoilt(*cases: Case) -> tuple[str, list[int]]:
    """GOOD with mistakes, and the line of each; lines are counted by where the replacements end up."""
    written: list[str] = []
    at: list[int] = []
    for each in GOOD.splitlines():
        chosen = [case for case in cases if case.old == each]
        if not chosen:
            written.append(each)
            continue
        start = len(written) + 1
        if len(chosen) == 1:
            at.append(start + chosen[0].at)
            written += chosen[0].new.split("\n")
        else:  # several keys below one header
            written.append(each)
            for case in chosen:
                written.append(case.new.split("\n")[1])
                at.append(len(written))
    return "\n".join(written) + "\n", at


def refused(reading: Reading) -> str:
    with pytest.raises(BackstayError) as caught:
        reading.require(FILE)
    assert caught.value.kind.code == "configuration-invalid"
    return caught.value.why


def test_the_document_without_a_mistake_is_read() -> None:
    found = read(GOOD.encode()).require(FILE)
    assert found.clusters["eu"].tier.name == "payments"
    assert [each.name for each in found.clusters["eu"].repositories] == ["near", "plain"]
    assert str(found.clusters["eu"].tier.every) == "10m"


def test_there_are_more_than_a_hundred_different_mistakes() -> None:
    assert len({spoilt(case)[0] for case in CASES}) == len(CASES) >= 100


@pytest.mark.parametrize("case", CASES, ids=lambda case: re.sub(r"\W+", "-", case.new[:60]))
def test_every_mistake_is_refused_with_file_line_and_suggestion(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/mine")
    text, (number,) = spoilt(case)
    why = refused(read(text.encode()))
    assert len(why.splitlines()) == 1, why
    assert why.startswith(f"{FILE}:{number}: "), why
    assert "; expected " in why
    assert case.suggestion in why.rpartition("; ")[2], why


SUGGESTED = re.compile(r'(?:set|use|write) (?:\w+ = )?"([^"]+)"')
SUGGESTING = [
    case for case in (*PATHS, *VALUES) if SUGGESTED.match(read(spoilt(case)[0].encode()).mistakes[0].suggestion)
]


@pytest.mark.parametrize("case", SUGGESTING, ids=lambda case: re.sub(r"\W+", "-", case.new[:60]))
def test_a_suggested_value_passes_the_check_itself(case: Case) -> None:
    text, (number,) = spoilt(case)
    (mistake, *_) = read(text.encode()).mistakes
    suggested = SUGGESTED.match(mistake.suggestion)
    assert suggested is not None
    lines = text.splitlines()
    key, _, value = lines[number - 1].partition(" = ")
    lines[number - 1] = f'{key} = ["{suggested[1]}"]' if value.startswith("[") else f'{key} = "{suggested[1]}"'
    again = read("\n".join(lines).encode()).mistakes
    assert mistake.key not in [each.key for each in again], again


@given(
    st.lists(st.sampled_from(UNKNOWN_KEYS), min_size=1, max_size=12, unique_by=lambda case: case.new), st.integers(0, 9)
)
def test_all_mistakes_are_reported_at_once(cases: list[Case], blank_lines: int) -> None:
    unique = list({case.new.split("\n")[1] + case.old: case for case in cases}.values())
    text, numbers = spoilt(*unique)
    reading = read(("\n" * blank_lines + text).encode())
    assert [each.line for each in reading.mistakes] == sorted(number + blank_lines for number in numbers)
    assert all(each.problem == "unknown key" for each in reading.mistakes)


def test_every_wrong_element_of_a_list_has_its_own_line() -> None:
    listed = 'endpoints = [\n  "https://a:1", # fine\n  "https://b",\n  "tcp://c:1", "https://a:1",\n]'
    mistakes = read(GOOD.replace(line("endpoints"), listed).encode()).mistakes
    first = GOOD.splitlines().index(line("endpoints")) + 1
    assert [(each.line - first, each.key) for each in mistakes] == [
        (2, "clusters.eu.endpoints[1]"),
        (3, "clusters.eu.endpoints[2]"),
        (3, "clusters.eu.endpoints[3]"),
    ]


def test_a_long_list_of_names_is_shortened() -> None:
    many = "".join(f'[repositories.r{number}]\nlocation = "/srv/{number}"\n' for number in range(40))
    (mistake,) = read((GOOD.replace('["near", "plain"]', '["nowhere"]') + many).encode()).mistakes
    assert mistake.expected.endswith("r9 and 30 more")


def test_follow_up_errors_of_a_mistake_are_not_reported() -> None:
    text = GOOD.replace('rpo = "10m"', 'rpo = "ten"').replace("sftp://", "ftp://")
    assert [each.key for each in read(text.encode()).mistakes] == ["tiers.payments.rpo", "repositories.near.location"]


@pytest.mark.parametrize("secret", ["hunter2", "AGE-SECRET-KEY-1QQQQ"])
def test_a_secret_is_never_repeated(secret: str) -> None:
    for old, new in (
        (line("user"), f'user = "root:{secret}"'),
        (line("location"), f'location = "sftp://u:{secret}@h/d"'),
        (line("endpoints"), f'endpoints = ["https://root:{secret}@h:1"]'),
        ("[clusters.eu]", f'[clusters.eu]\npassword = "{secret}"'),
    ):
        assert secret not in refused(read(GOOD.replace(old, new).encode()))
    for written in ('["AGE-SECRET-KEY-1QQQQ"]', '"AGE-SECRET-KEY-1QQQQ"'):
        assert "1QQQQ" not in refused(read(GOOD.replace(line("recipients"), f"recipients = {written}").encode()))


@given(st.binary(max_size=80) | st.text("[]{}=\"'.\n#ab1 ", max_size=60).map(str.encode))
def test_any_file_content_is_either_read_or_refused(content: bytes) -> None:
    reading = read(content)
    assert (reading.configuration is None) == bool(reading.mistakes)
    assert all(1 <= each.line <= content.count(b"\n") + 1 and each.suggestion for each in reading.mistakes)


def test_hostile_files_are_refused_soon() -> None:
    assert read(b"a = 1\n" * LARGEST_FILE).mistakes
    nested = b"a = " + b"[" * (LONGEST_LINE - 10)
    assert "nested" in read(nested).mistakes[0].problem
    assert read(b"a=" + b"9" * 2000).mistakes
    assert read(b"\xff").mistakes[0].line == 1
    assert read(b"# a\n# \xff").mistakes[0].line == 2


def test_line_ends_of_windows_change_nothing() -> None:
    case = PERIODS[0]
    text, (number,) = spoilt(case)
    assert [each.line for each in read(text.replace("\n", "\r\n").encode()).mistakes] == [number]


PLAIN = """state_dir = "/var/lib/backstay"
[repositories.near]
location = "/srv/backups"
[clusters.shop]
endpoints = ["https://10.0.0.11:2379"]
tier = "critical"
repositories = ["near"]
"""
SAVED = {
    "a byte-order mark": b"\xef\xbb\xbf" + PLAIN.encode(),
    "line ends of Windows": PLAIN.replace("\n", "\r\n").encode(),
    "line ends of old Macs": PLAIN.replace("\n", "\r").encode(),
    "capitals": PLAIN.replace("critical", "Critical").encode(),
    "wide letters": PLAIN.replace("critical", "\uff43ritical").encode(),
}


@pytest.mark.parametrize("name", SAVED)
def test_a_configuration_is_read_however_an_editor_saved_it(name: str) -> None:
    assert read(SAVED[name]) == read(PLAIN.encode())
    assert read(PLAIN.encode()).configuration is not None


@pytest.mark.parametrize(
    ("old", "new", "line", "cause"),
    [
        ("state_dir", "```toml\nstate_dir", 1, "a Markdown code fence"),
        ("location =", "location\u00a0=", 3, "a no-break space"),
        ('"/srv/backups"', "\u201c/srv/backups\u201d", 3, "typographic quotes"),
        ('"/srv/backups"', "{{ .Values.place }}", 3, "a placeholder"),
    ],
)
def test_a_character_that_no_eye_sees_is_named_with_its_line(old: str, new: str, line: int, cause: str) -> None:
    (mistake,) = read(PLAIN.replace(old, new, 1).encode()).mistakes
    assert mistake.line == line
    assert cause in mistake.problem


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "cp1252"])
@pytest.mark.parametrize("text", [PLAIN + "# Z\u00fcrich\n", "# Z\u00fcrich\n" + PLAIN])
def test_another_encoding_gets_a_request_for_utf_8(text: str, encoding: str) -> None:
    (mistake,) = read(text.encode(encoding)).mistakes
    assert mistake.suggestion == "save the file as UTF-8"


def test_utf_16_without_a_mark_is_named_although_it_is_valid_utf_8() -> None:
    (mistake,) = read(PLAIN.encode("utf-16-le")).mistakes
    assert mistake.suggestion == "save the file as UTF-8"


def test_an_empty_file_fails_the_check(tmp_path: Path) -> None:
    for content in ("", "\n\n", "# later\n"):
        (tmp_path / "backstay.toml").write_text(content)
        assert check_file(tmp_path / "backstay.toml").mistakes
        assert not read_file(tmp_path / "backstay.toml").mistakes
