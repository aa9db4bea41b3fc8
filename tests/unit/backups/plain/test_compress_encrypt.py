"""Sealing: what comes out is what zstd and age open again, and what was recorded of it is true."""

import hashlib
import os
import random
from compression import zstd
from datetime import UTC, datetime
from pathlib import Path

import pyrage
import pytest

from backstay import errors
from backstay.backups.plain.compress_encrypt import Sealing, digest_of, seal
from backstay.backups.plain.metadata_file import BackupRecord, decode_record, encode_record
from backstay.backups.plain.origin import Origin
from backstay.crypto.recipients import AgeRecipients, read_recipients
from backstay.durable.nameless_file import NamelessFile
from backstay.telemetry import SilentProgress
from backstay.text.values import hex_id
from tests.support.backups.snapshot_saves import content_of, save_content


@pytest.mark.parametrize("compress", [False, True])
@pytest.mark.parametrize("encrypt", [False, True])
def test_an_encrypted_backup_round_trips(tmp_path: Path, compress: bool, encrypt: bool) -> None:
    content = random.Random(1).randbytes(100_000) + bytes(3_000_000)
    source = tmp_path / "plain"
    source.write_bytes(content)
    identity = pyrage.x25519.Identity.generate()
    recipients = read_recipients([str(identity.to_public())], {}) if encrypt else None
    with NamelessFile(tmp_path) as target:
        seal(source, target, Sealing(compress, recipients), SilentProgress())
        sealed = target.path.read_bytes()
        assert digest_of(target.path) == (len(sealed), hashlib.sha256(sealed).hexdigest())
        assert list(tmp_path.iterdir()) == [source]
    opened = pyrage.decrypt(sealed, [identity]) if encrypt else sealed
    assert (zstd.decompress(opened) if compress else opened) == content


def test_a_record_comes_back_as_it_was_written_and_has_etcds_own_numbers(tmp_path: Path) -> None:
    report = save_content(tmp_path / "one.db", content_of())
    saved = datetime(2026, 11, 27, 18, 30, tzinfo=UTC)
    origin = Origin("cdf818194e3a8c32", frozenset({hex_id(report.member_id)}), "prod")
    record = BackupRecord("etcd-backup-20261127-183000.db", saved, report.size, report.sha256, report.revision, origin)
    data = encode_record(record, report, compressed=False, encrypted_to=())
    assert decode_record(data) == record
    assert b'"totalKey"' in data


@pytest.mark.parametrize(
    "data", [b"", b"[]", b"{}", b'{"backstay": 1}', b'{"backstay": {"format": 2}}', b"[" * 100_000, b"\xff"]
)
def test_a_record_that_claims_nothing_says_why(data: bytes) -> None:
    assert isinstance(decode_record(data), str)


def test_recipients_are_checked_before_anything_is_saved() -> None:
    key = str(pyrage.x25519.Identity.generate().to_public())
    assert isinstance(read_recipients([key], {}), AgeRecipients)
    assert read_recipients([], {}) is None
    for texts, kind in (
        ([key[:-1]], errors.RecipientInvalid.kind),
        ([key, "ops@example.org"], errors.Usage.kind),
        (["ops@example.org"], errors.GpgMissing.kind),
    ):
        with pytest.raises(errors.BackstayError) as raised:
            read_recipients(texts, {"PATH": os.devnull})
        assert raised.value.kind is kind


def test_a_secret_key_given_by_mistake_is_not_shown() -> None:
    secret = str(pyrage.x25519.Identity.generate())
    with pytest.raises(errors.BackstayError) as raised:
        read_recipients([secret], {"PATH": os.devnull})
    assert secret not in f"{raised.value} {raised.value.what}"
