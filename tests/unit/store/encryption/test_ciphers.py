"""The ciphers of the extension and of Python write the same format."""

import pytest

from backstay.runtime import native
from backstay.store.encryption.ciphers import PythonCipher, ValueCipher, new_cipher

FORMS = {"aesgcm": (b"", b""), "kms": (b"i" * 32, b"\x12\x01k")}


@pytest.fixture(params=FORMS)
def twins(request: pytest.FixtureRequest) -> tuple[ValueCipher, ValueCipher]:
    """The cipher in use, and the one in Python."""
    form = FORMS[request.param]
    return new_cipher(b"label:", b"s" * 32, *form), PythonCipher(b"label:", b"s" * 32, *form)


def test_each_implementation_decrypts_the_others_output(twins: tuple[ValueCipher, ValueCipher]) -> None:
    assert isinstance(twins[0], PythonCipher) == (native.absent is not None)
    for one, other in (twins, twins[::-1]):
        for value in (b"", b"value", b"x" * 20_000):
            assert other.open(b"k", one.seal(b"k", value)) == value


def test_a_changed_value_or_one_of_another_key_does_not_open(twins: tuple[ValueCipher, ValueCipher]) -> None:
    sealed = twins[0].seal(b"k", b"value")
    wrong = [sealed[:at] + bytes((sealed[at] ^ 1,)) + sealed[at + 1 :] for at in range(len(sealed))]
    for cipher in twins:
        for each in (*wrong, *(sealed[:end] for end in range(len(sealed)))):
            with pytest.raises(ValueError, match="does not open"):
                cipher.open(b"k", each)
        with pytest.raises(ValueError, match="does not open"):
            cipher.open(b"other", sealed)


def test_two_ciphers_with_one_key_share_no_nonce(twins: tuple[ValueCipher, ValueCipher]) -> None:
    sealed = [each.seal(b"k", b"") for each in twins for _ in range(1000)]
    assert len(set(sealed)) == 2000
