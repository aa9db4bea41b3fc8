"""Key files: what they may contain, and errors that name the line and never the key."""

import base64

import pytest

from backstay import errors
from backstay.errors import BackstayError
from backstay.store.encryption.key_file import new_key_file, read_key_file

ONE, TWO = bytes(range(32)), b"2" * 32


def test_a_new_key_comes_first_and_older_ones_stay() -> None:
    older = new_key_file(ONE)
    changed = read_key_file(new_key_file(TWO, older), "keys")
    assert [each.label for each in changed.ciphers] == [
        read_key_file(new_key_file(each), "keys").ciphers[0].label for each in (TWO, ONE)
    ]
    assert changed.writers == changed.ciphers[:1]
    sealed = read_key_file(older, "keys").seal(b"k", b"value")
    assert changed.open(b"k", sealed) == b"value"
    assert changed.renewed(b"k", sealed).startswith(changed.writers[0].label)


def test_plain_as_the_first_line_turns_sealing_off_and_old_values_stay_readable() -> None:
    sealed = read_key_file(new_key_file(ONE), "keys").seal(b"k", b"value")
    off = read_key_file("plain\n" + new_key_file(ONE), "keys")
    assert off.seal(b"k", b"new") == b"new"
    assert off.renewed(b"k", sealed) == b"value"
    assert off.note() is None


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("c2VjcmV0IHNlY3JldA==", "13 bytes, expected 32"),
        ("secret!secret", "not a base64-encoded key"),
        (base64.b64encode(ONE).decode(), "listed twice"),
    ],
)
def test_an_unusable_line_is_named_but_not_quoted(line: str, why: str) -> None:
    with pytest.raises(BackstayError) as caught:
        read_key_file(new_key_file(ONE) + line + "\n", "keys")
    assert isinstance(caught.value, errors.EncryptionConfigInvalid)
    assert (caught.value.where, why in str(caught.value.why)) == ("keys:3", True)
    assert line not in str(caught.value)


def test_a_file_without_a_key_is_refused() -> None:
    with pytest.raises(BackstayError, match="cannot be used"):
        read_key_file("# nothing\n", "keys")
