"""Keys are found in text as people paste, quote, print and type it."""

import textwrap
from collections.abc import Callable

import pytest

from backstay import errors
from backstay.crypto.identity_files import read_age_identities
from backstay.crypto.key_slots import identity_of, read_identities
from backstay.crypto.pasted_keys import ssh_key_in
from backstay.crypto.signatures import SigningKey, read_signing_key
from backstay.errors import BackstayError

IDENTITY, ROOT = identity_of(bytes(range(32))), SigningKey(bytes(range(32)))
KIT = f"""\
# Recovery kit of the backstay repository
# Recovery identity: opens all backups
{IDENTITY.secret}
# Root key: admits and revokes writers
{ROOT.as_text()}
"""


def in_groups(line: str) -> str:
    """A line as it is typed from paper: groups of eight."""
    if line.startswith("#"):
        return line
    beginning, letters = line[: line.rindex("-") + 1], line[line.rindex("-") + 1 :]
    return beginning + " ".join(textwrap.wrap(letters, 8))


FORMS: dict[str, Callable[[str], str]] = {
    "as it is": lambda text: text,
    "indented": lambda text: textwrap.indent(text, "    "),
    "quoted in a mail": lambda text: textwrap.indent(text, "> "),
    "between backticks": lambda text: "\n".join(f"`{line}`" for line in text.splitlines()),
    "in a code block": lambda text: f"```\n{text}```\n",
    "in lower case": str.lower,
    "with Windows' line ends": lambda text: text.replace("\n", "\r\n"),
    "with a Mac's old line ends": lambda text: text.replace("\n", "\r"),
    "with spaces at the end": lambda text: text.replace("\n", "  \n"),
    "in groups": lambda text: "\n".join(map(in_groups, text.splitlines())),
    "over several lines": lambda text: (
        "\n".join(map(in_groups, text.splitlines())).replace(" ", "\n").replace("#\n", "# ")
    ),
}


@pytest.mark.parametrize("form", FORMS)
def test_a_recovery_kit_is_read_in_every_form(form: str) -> None:
    text = FORMS[form](KIT)
    assert read_identities(text, "kit") == (IDENTITY,)
    assert len(read_age_identities([("kit", text)])) == 1
    assert read_signing_key(text, "kit") == ROOT


def test_a_key_in_a_comment_does_not_count() -> None:
    with pytest.raises(BackstayError):
        read_identities(f"# {IDENTITY.secret}\n> # {IDENTITY.secret}", "it")


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (IDENTITY.secret[:-3], "characters, expected 74"),
        (IDENTITY.secret.replace("Q", "P", 1), "one of its characters"),
        ("age13aqvttdk3ujkyjh9kg2w5an6dmy5mq5a84a4uxk3hfhnugfc9p0sy5p2wh", "public key"),
        ("ssh-ed25519 AAAA me", "public key"),
    ],
)
def test_a_mistyped_identity_says_what_is_wrong_and_shows_nothing(text: str, said: str) -> None:
    with pytest.raises(BackstayError) as raised:
        read_identities(text, "it")
    assert isinstance(raised.value, errors.IdentityInvalid)
    assert said in f"{raised.value} {raised.value.why}"
    assert IDENTITY.secret[20:40] not in str(raised.value)


def test_a_mistyped_signing_key_says_how_many_digits_it_has() -> None:
    with pytest.raises(BackstayError, match="63 digits"):
        read_signing_key(ROOT.as_text()[:-1], "it")


def test_an_ssh_key_is_found_behind_a_line_and_before_spaces() -> None:
    key = "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\nBBBB\n-----END OPENSSH PRIVATE KEY-----\n"
    assert ssh_key_in(f"my key:\n{textwrap.indent(key, '  ').replace(chr(10), '  ' + chr(10))}thanks") == key
    assert ssh_key_in("ssh-ed25519 AAAA") == ""
