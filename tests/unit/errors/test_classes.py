"""An error can be caught by the class of its kind, however it was made."""

from __future__ import annotations

from pathlib import Path

import pytest

from backstay import errors
from backstay.blobs.wrappers.retry import Attempt, RetriesExhausted
from tools import generate_reference


def test_a_class_catches_the_errors_of_its_kind_and_no_others() -> None:
    classes = {kind: getattr(errors, kind.class_name) for kind in errors.catalogue().values()}
    for kind, own in classes.items():
        for error in (kind.error("it failed"), errors.BackstayError(kind, "it failed")):
            assert [found for found in classes.values() if isinstance(error, found)] == [own]
            assert isinstance(error, errors.BackstayError) and error.kind is kind


def test_an_error_with_a_class_of_its_own_is_caught_by_both() -> None:
    other = errors.OtherDatabase(["users"], where="db")
    assert isinstance(other, errors.OtherDatabase) and isinstance(other, errors.FormatInvalid)
    attempts = [Attempt(1.0, "storage-busy", "busy")]
    busy = RetriesExhausted(errors.STORAGE_BUSY.error("busy"), attempts)
    away = RetriesExhausted(errors.STORAGE_UNREACHABLE.error("away"), attempts)
    assert isinstance(busy, RetriesExhausted) and isinstance(busy, errors.StorageBusy)
    assert isinstance(away, errors.StorageUnreachable) and not isinstance(away, errors.StorageBusy)


@pytest.mark.parametrize("name", ["BlobExist", "usage", "blobExists", "__wrapped__"])
def test_a_wrong_name_is_no_class(name: str) -> None:
    assert not hasattr(errors, name)


def test_type_checkers_know_every_class() -> None:
    stub = Path(errors.__file__).with_name("classes.pyi").read_text(encoding="utf-8")
    assert stub == generate_reference.error_classes(), "run `python -m tools.generate_reference`"
