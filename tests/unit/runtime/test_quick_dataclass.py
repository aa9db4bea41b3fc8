"""The quick `dataclass` beside the standard one: whoever uses a class finds no difference."""

import copy
import dataclasses
import inspect
import pickle
from collections.abc import Callable
from dataclasses import Field, FrozenInstanceError, field
from typing import Any

import pytest

from backstay.runtime.quick_dataclass import dataclass


class _Body:
    """A value."""

    number: int
    text: str = ""
    hidden: str = field(default="secret", repr=False, compare=False)
    items: tuple[int, ...] = field(default_factory=lambda: (1, 2))

    def __post_init__(self) -> None:
        if self.number < 0:
            raise ValueError("below zero")

    @property
    def double(self) -> int:
        """Twice the number."""
        return 2 * self.number


def _copy(name: str) -> type[Any]:
    own = {key: value for key, value in vars(_Body).items() if key not in ("__dict__", "__weakref__")}
    return type(name, (), {key: copy.copy(value) if isinstance(value, Field) else value for key, value in own.items()})


Quick: Any = dataclass(frozen=True, slots=True)(_copy("Quick"))
Standard: Any = dataclasses.dataclass(frozen=True, slots=True)(_copy("Standard"))


def test_both_say_the_same_of_a_value() -> None:
    for given in ({"number": 1}, {"number": 1, "text": "a", "hidden": "b", "items": ()}):
        quick, standard = Quick(**given), Standard(**given)
        assert repr(quick) == repr(standard).replace("Standard", "Quick")
        assert hash(quick) == hash(standard)
        assert dataclasses.asdict(quick) == dataclasses.asdict(standard)
        assert quick.double == 2
        assert not hasattr(quick, "__dict__")


def test_values_are_equal_by_what_is_compared_and_by_their_class() -> None:
    assert Quick(1, hidden="x") == Quick(1, hidden="y")
    assert Quick(1) != Quick(2)
    assert Quick(1) != Standard(1)
    assert {Quick(1), Quick(1), Quick(1, "a")} == {Quick(1), Quick(1, "a")}


def test_values_are_frozen_and_can_be_copied() -> None:
    value = Quick(1, "a", "b", (3,))
    with pytest.raises(FrozenInstanceError):
        value.number = 2
    with pytest.raises(FrozenInstanceError):
        del value.number
    for other in (copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value))):
        assert dataclasses.astuple(other) == (1, "a", "b", (3,))
    assert dataclasses.replace(value, text="c") == Quick(1, "c", items=(3,))


def test_argument_errors_match_those_of_dataclasses() -> None:
    for arguments in ((), (1, 2, 3, 4, 5)):
        with pytest.raises(TypeError) as quick:
            Quick(*arguments)
        with pytest.raises(TypeError) as standard:
            Standard(*arguments)
        assert str(quick.value) == str(standard.value).replace("Standard", "Quick")
    with pytest.raises(ValueError, match="below zero"):
        Quick(-1)
    assert str(inspect.signature(Quick)) == str(inspect.signature(Standard))


@pytest.mark.parametrize(
    "first_use",
    [
        lambda made: made(1).double,
        lambda made: [field.name for field in dataclasses.fields(made)],
        lambda made: str(inspect.signature(made)),
        lambda made: (dataclasses.is_dataclass(made), made.__dataclass_params__.frozen, made.__match_args__),
        lambda made: dataclasses.astuple(type("Child", (made,), {})(3)),
    ],
)
def test_a_class_is_complete_at_any_first_use(first_use: Callable[[Any], object]) -> None:
    assert first_use(dataclass(frozen=True, slots=True)(_copy("Fresh"))) == first_use(Standard)
