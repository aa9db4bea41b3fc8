"""Sealed objects: the vectors of docs/formats/repository.md, and everything that must not open."""

import pytest

from backstay import errors
from backstay.crypto.object_encryption import (
    HEADER_SIZE,
    LARGEST_FRAME,
    LENGTH_SIZE,
    TAG_SIZE,
    TRAILER_SIZE,
    EpochId,
    EpochKey,
    ObjectClass,
    SealReader,
    SealWriter,
    decode_header,
    decode_trailer,
)
from backstay.errors import BackstayError
from tests.support.samples.crypto_vectors import SEALED

KEY = EpochKey(EpochId(20261124, b"12345678"), bytes(range(32)))
REPOSITORY = "ab" * 16
SALT = bytes(range(100, 132))
PLAIN = (
    "4253545931020000000000000000000000000000000000006465666768696a6b6c6d6e6f707172737475767778797a7b7c7d7e7f80818283"
    "00000000000000000000000000000000000000000000000000000000000000000000000000000000000000196f6e65206672616d65d6874a"
    "97061458efe550f4f70cca95630000001a74686520666f6f746572b119bbd54880857e1072532fe345f2c8000000000000007d0000001a00"
    "00000142535459"
)


@pytest.mark.parametrize(("key", "vector"), [(KEY, SEALED), (None, PLAIN)])
def test_an_object_is_these_bytes_and_opens_again(key: EpochKey | None, vector: str) -> None:
    writer = SealWriter(ObjectClass.STATE, REPOSITORY, key, SALT)
    data = writer.header + writer.frame(b"one frame") + writer.finish(b"the footer")
    assert data.hex() == vector
    assert writer.size == len(data)
    header, trailer = decode_header(data, "it"), decode_trailer(data[-TRAILER_SIZE:], len(data), "it")
    reader = SealReader(header, REPOSITORY, key, "it")
    assert (trailer.offset, trailer.number) == (HEADER_SIZE + LENGTH_SIZE + 25, 1)
    assert reader.open(0, data[HEADER_SIZE + LENGTH_SIZE : trailer.offset]) == b"one frame"
    last = data[trailer.offset + LENGTH_SIZE : -TRAILER_SIZE]
    assert reader.open(1, last, is_last=True) == b"the footer"


def test_an_invalid_object_is_distinguished_from_a_newer_format() -> None:
    header = SealWriter(ObjectClass.BASE, REPOSITORY, KEY, SALT).header
    assert decode_header(header, "it").kind is ObjectClass.BASE
    newer = [header[:at] + b"\x99" + header[at + 1 :] for at in (4, 5, 6)]  # format, class, suite
    for data, kind in (
        (header[:-1], errors.ObjectDamaged.kind),
        (b"other" + header[5:], errors.ObjectDamaged.kind),
        (b"BSTX1" + header[5:], errors.ObjectDamaged.kind),
        *((each, errors.RepositoryNewer.kind) for each in newer),
    ):
        with pytest.raises(BackstayError) as raised:
            decode_header(data, "it")
        assert raised.value.kind is kind, data[:10]


@pytest.mark.slow
def test_a_frame_and_a_salt_have_their_sizes() -> None:
    writer = SealWriter(ObjectClass.BASE, REPOSITORY, None, SALT)
    assert len(writer.frame(bytes(LARGEST_FRAME - TAG_SIZE))) == LENGTH_SIZE + LARGEST_FRAME
    with pytest.raises(ValueError, match="too large"):
        writer.frame(bytes(LARGEST_FRAME - TAG_SIZE + 1))
    for salt in (SALT[1:], SALT + b"x"):
        with pytest.raises(ValueError, match="a salt must be 32 bytes"):
            SealWriter(ObjectClass.BASE, REPOSITORY, KEY, salt)


@pytest.mark.parametrize("key", [KEY, None])
def test_a_frame_opens_only_in_its_place(key: EpochKey | None) -> None:
    writer = SealWriter(ObjectClass.BASE, REPOSITORY, key, SALT)
    frame = writer.frame(b"content")[LENGTH_SIZE:]
    reader = SealReader(decode_header(writer.header, "it"), REPOSITORY, key, "it")
    assert reader.open(0, frame) == b"content"
    for number, sealed, is_last in ((1, frame, False), (0, frame, True), (0, frame[:-1], False), (0, b"", False)):
        with pytest.raises(BackstayError) as raised:
            reader.open(number, sealed, is_last=is_last)
        assert isinstance(raised.value, errors.ObjectDamaged)


def test_another_key_class_or_repository_is_refused_by_the_commitment() -> None:
    header = decode_header(SealWriter(ObjectClass.BASE, REPOSITORY, KEY, SALT).header, "it")
    other_key = EpochKey(KEY.id, bytes(32))
    for repository, key, wrong in (
        (REPOSITORY, other_key, header),
        ("cd" * 16, KEY, header),
        (REPOSITORY, KEY, header._replace(kind=ObjectClass.STATE)),
        (REPOSITORY, None, header),
    ):
        with pytest.raises(BackstayError) as raised:
            SealReader(wrong, repository, key, "it")
        assert isinstance(raised.value, errors.ObjectDamaged)


def test_a_plaintext_object_is_refused_in_a_sealed_repository() -> None:
    header = decode_header(SealWriter(ObjectClass.BASE, REPOSITORY, None, SALT).header, "it")
    with pytest.raises(BackstayError):
        SealReader(header, REPOSITORY, KEY, "it")


def test_a_newer_format_is_named() -> None:
    for data in (b"BSTY2" + bytes(91), bytes.fromhex(SEALED[:10] + "63" + SEALED[12:])):
        with pytest.raises(BackstayError) as raised:
            decode_header(data, "it")
        assert isinstance(raised.value, errors.RepositoryNewer)
        assert "format" in str(raised.value) or "file type (99)" in str(raised.value)


def test_the_key_shows_in_no_representation() -> None:
    assert KEY.secret.hex() not in repr(KEY)
    assert repr(KEY.secret) not in repr(KEY)


@pytest.mark.parametrize("field", ["commitment", "prefix"])
def test_a_header_that_does_not_commit_to_the_key_is_refused(field: str) -> None:
    """GCM alone opens one ciphertext under two keys: the commitment stops that, also where the nonce prefix fits."""
    header = decode_header(SealWriter(ObjectClass.BASE, REPOSITORY, KEY, SALT).header, "it")
    SealReader(header, REPOSITORY, KEY, "it")
    changed = bytes((getattr(header, field)[0] ^ 1,)) + getattr(header, field)[1:]
    with pytest.raises(BackstayError) as raised:
        SealReader(header._replace(**{field: changed}), REPOSITORY, KEY, "it")
    assert isinstance(raised.value, errors.ObjectDamaged)


def test_an_unknown_suite_is_named() -> None:
    data = bytearray.fromhex(SEALED)
    data[6] = 7
    with pytest.raises(BackstayError) as raised:
        decode_header(bytes(data), "it")
    assert isinstance(raised.value, errors.RepositoryNewer) and "7" in raised.value.why


def test_a_trailer_that_does_not_lead_to_the_last_frame_is_damage() -> None:
    data = bytes.fromhex(SEALED)
    trailer, size = data[-TRAILER_SIZE:], len(data)
    offset, length = int.from_bytes(trailer[:8], "big"), int.from_bytes(trailer[8:12], "big")

    def said(offset: int, length: int, magic: bytes = b"BSTY") -> bytes:
        return offset.to_bytes(8, "big") + length.to_bytes(4, "big") + trailer[12:16] + magic

    assert decode_trailer(said(offset, length), size, "it").offset == offset
    smallest = HEADER_SIZE + LENGTH_SIZE + TAG_SIZE + TRAILER_SIZE
    assert decode_trailer(said(HEADER_SIZE, TAG_SIZE), smallest, "it").length == TAG_SIZE
    largest = HEADER_SIZE + LENGTH_SIZE + LARGEST_FRAME + TRAILER_SIZE
    assert decode_trailer(said(HEADER_SIZE, LARGEST_FRAME), largest, "it").length == LARGEST_FRAME
    for wrong, its_size in (
        (said(offset, length, b"BSTX"), size),
        (said(offset + 1, length), size),
        (said(offset, length + 1), size),
        (said(offset, length), size + 1),
        (said(HEADER_SIZE - 1, length + 1), HEADER_SIZE + LENGTH_SIZE + length + TRAILER_SIZE),
        (said(HEADER_SIZE + 1, TAG_SIZE - 1), smallest),
        (said(HEADER_SIZE, TAG_SIZE - 1), smallest - 1),
        (said(HEADER_SIZE, LARGEST_FRAME + 1), largest + 1),
        (trailer[1:], size),
    ):
        with pytest.raises(BackstayError) as raised:
            decode_trailer(wrong, its_size, "it")
        assert isinstance(raised.value, errors.ObjectDamaged)


@pytest.mark.parametrize("key", [KEY, None])
def test_an_empty_frame_is_a_frame(key: EpochKey | None) -> None:
    writer = SealWriter(ObjectClass.BASE, REPOSITORY, key, SALT)
    last = writer.finish(b"")[LENGTH_SIZE:-TRAILER_SIZE]
    assert len(last) == TAG_SIZE
    assert SealReader(decode_header(writer.header, "it"), REPOSITORY, key, "it").open(0, last, is_last=True) == b""


@pytest.mark.parametrize("size", [0, 31, 33])
def test_a_key_of_another_size_is_refused(size: int) -> None:
    with pytest.raises(ValueError, match="32 bytes"):
        EpochKey(KEY.id, bytes(size))


def test_the_numbers_of_the_format_are_these() -> None:
    """Objects of every release have them."""
    assert [(each.name, each.value) for each in ObjectClass] == [
        ("BASE", 1), ("STATE", 2), ("HISTORY", 3), ("LOG", 4), ("ENTRIES", 5), ("MERGED", 6), ("MANIFEST", 7), ("COMPANIONS", 8),
    ]  # fmt: skip
    assert LARGEST_FRAME == 83_886_080
