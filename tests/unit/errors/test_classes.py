"""An error can be caught by the class of its kind, however it was made."""

import copy
import pickle

import pytest

from backstay import errors


def test_a_class_catches_the_errors_of_its_kind_and_no_others() -> None:
    classes = {kind: getattr(errors, kind.code.title().replace("-", "")) for kind in errors.catalogue().values()}
    for kind, own in classes.items():
        for error in (
            own("it failed"),
            errors.error_class(kind.code)("it failed"),
            own("at first").restated("it failed"),
        ):
            assert [found for found in classes.values() if isinstance(error, found)] == [own]
            assert isinstance(error, errors.BackstayError) and error.kind is kind and str(error) == "it failed"


def test_an_error_with_a_class_of_its_own_is_caught_by_both() -> None:
    other = errors.OtherDatabase(["users"], where="db")
    assert isinstance(other, errors.OtherDatabase) and isinstance(other, errors.FormatInvalid)


def test_every_error_can_be_copied_and_pickled() -> None:
    declared = [
        errors.error_class(kind.code)("it failed", where="here", why="so", details="more")
        for kind in errors.catalogue().values()
    ]
    for error in (*declared, errors.OtherDatabase(["users"], where="db"), errors.FormatError("torn", offset=7)):
        for twin in (copy.copy(error), copy.deepcopy(error), pickle.loads(pickle.dumps(error))):
            assert (type(twin), twin.args, vars(twin)) == (type(error), error.args, vars(error))
            assert twin.kind is error.kind


def test_a_code_cannot_be_declared_twice() -> None:
    with pytest.raises(ValueError, match="declared twice"):

        class Twin(errors.BackstayError):
            kind = errors.Usage.kind
