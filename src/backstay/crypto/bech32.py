"""Bech32 encoding of age keys: a prefix, five bits per character, and a checksum that detects typos.

    AGE-SECRET-KEY-1 QYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZ9K4CN     32 bytes, all 01

It is used only for identities (32 bytes with the prefix `age-secret-key-`). The encoding follows BIP 173, without the
length limit.
"""

from collections.abc import Iterable

_ALPHABET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
_CHECKSUM_LENGTH = 6


def encode(prefix: str, data: bytes) -> str:
    """Encode `data` as a lower-case Bech32 string with the given prefix."""
    values = _regroup(data, 8, 5)
    checksum = _polymod([*_expanded(prefix), *values, *([0] * _CHECKSUM_LENGTH)]) ^ 1
    values += [checksum >> 5 * (_CHECKSUM_LENGTH - 1 - index) & 31 for index in range(_CHECKSUM_LENGTH)]
    return f"{prefix}1{''.join(_ALPHABET[value] for value in values)}"


def _expanded(prefix: str) -> list[int]:
    return [*(ord(letter) >> 5 for letter in prefix), 0, *(ord(letter) & 31 for letter in prefix)]


def _polymod(values: Iterable[int]) -> int:
    checksum = 1
    for value in values:
        top = checksum >> 25
        checksum = (checksum & 0x1FFFFFF) << 5 ^ value
        for index, term in enumerate(_GENERATOR):
            if top >> index & 1:
                checksum ^= term
    return checksum


def _regroup(data: Iterable[int], size: int, wanted: int) -> list[int]:
    """Convert a sequence of `size`-bit values into `wanted`-bit values, padding the last one with zeros."""
    held = bits = 0
    groups: list[int] = []
    for value in data:
        held, bits = held << size | value, bits + size
        while bits >= wanted:
            bits -= wanted
            groups.append(held >> bits & (1 << wanted) - 1)
    if bits:
        groups.append(held << wanted - bits & (1 << wanted) - 1)
    return groups
