"""Mutates each kind of stored state field by field: wrong types, missing fields, and fields of a later release."""

import dataclasses
import json
import random
import subprocess
import sys
import typing
from array import array
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from enum import Enum
from pathlib import Path
from types import NoneType
from typing import Any, NamedTuple

import pytest

from backstay.backups.agent import alerts, auth_changes, corruption_watch, key_custody
from backstay.backups.deletions import scanner
from backstay.doctor.repairs import journal as repair_journal
from backstay.doctor.repairs import steps
from backstay.doctor.vitals.history import WatchHistory
from backstay.history import acceptance, deletion_files, fingerprint
from backstay.host.discovery.statefulset_pod import PodSettings
from backstay.recover import journal
from backstay.remote.recovery.plan import ClusterPlan
from backstay.snapshot.hash_history import HashHistory
from backstay.text.typed_json import from_json, to_json

STORED_KINDS: tuple[Any, ...] = (
    alerts.Problem,
    auth_changes.AuthMemory,
    corruption_watch._Check,
    key_custody.KeyFile,
    scanner.DeletionLog,
    WatchHistory,
    HashHistory,
    deletion_files.MassDeletion,
    acceptance.Acceptance,
    fingerprint.Folder,
    PodSettings,
    ClusterPlan,
    repair_journal.KnownKeys,
    *journal._PLANS.values(),
    *steps._KINDS.values(),
)
NOT_UTF8 = "caf\udce9"

type Location = tuple[str | int, ...]


def example(kind: Any, rng: random.Random) -> Any:
    """Return a value of `kind` in which no field is None and no collection is empty."""
    origin = typing.get_origin(kind)
    arguments = [argument for argument in typing.get_args(kind) if argument not in (NoneType, Ellipsis)]
    if isinstance(kind, typing.TypeAliasType):
        return example(kind.__value__, rng)
    if isinstance(kind, typing.NewType):
        return example(kind.__supertype__, rng)
    if origin is typing.Union:
        return example(arguments[0], rng)
    if origin in (tuple, list):
        return origin(example(argument, rng) for argument in arguments)
    if origin in (dict, Mapping):
        return {NOT_UTF8: example(arguments[1], rng)}
    if dataclasses.is_dataclass(kind) and isinstance(kind, type):
        hints = typing.get_type_hints(kind)
        return kind(**{field.name: example(hints[field.name], rng) for field in dataclasses.fields(kind)})
    if issubclass(kind, tuple):
        return kind(*(example(hint, rng) for hint in typing.get_type_hints(kind).values()))
    if issubclass(kind, Enum):
        return rng.choice(list(kind))
    return {
        str: NOT_UTF8,
        Path: Path("/", NOT_UTF8),
        int: rng.getrandbits(64),
        float: rng.random(),
        bool: rng.random() < 0.5,
        bytes: rng.randbytes(5),
        datetime: datetime(2027, 1, 1, tzinfo=UTC) + timedelta(seconds=rng.random() * 1e6),
    }[kind]


def stored_example(kind: Any) -> Any:
    return json.loads(json.dumps(to_json(example(kind, random.Random(1)))))


def nodes(value: Any, location: Location = ()) -> Iterator[tuple[Location, Any]]:
    yield location, value
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from nodes(item, (*location, key))


def replaced(value: Any, location: Location, new: object) -> Any:
    if not location:
        return new
    copy = value.copy()
    copy[location[0]] = replaced(value[location[0]], location[1:], new)
    return copy


@pytest.mark.parametrize("kind", STORED_KINDS)
def test_stored_state_survives_a_round_trip(kind: Any) -> None:
    assert from_json(kind, stored_example(kind)) == example(kind, random.Random(1))


@pytest.mark.parametrize("kind", STORED_KINDS)
@pytest.mark.parametrize("ignores_unknown", [False, True])
def test_a_value_of_another_type_is_rejected(kind: Any, ignores_unknown: bool) -> None:
    stored = stored_example(kind)
    for location, value in nodes(stored):
        for other in ("7", 0.5, True, [], {}):
            if type(other) is not type(value):
                with pytest.raises(ValueError, match=r"Expected|should be a str"):
                    from_json(kind, replaced(stored, location, other), ignores_unknown=ignores_unknown)


@pytest.mark.parametrize("kind", STORED_KINDS)
def test_a_field_of_a_later_release_is_rejected_or_ignored_at_every_depth(kind: Any) -> None:
    stored = stored_example(kind)
    for location, value in nodes(stored):
        if isinstance(value, dict) and NOT_UTF8 not in value:
            newer = replaced(stored, location, value | {"of_tomorrow": 1})
            assert from_json(kind, newer, ignores_unknown=True) == from_json(kind, stored)
            with pytest.raises(ValueError, match="unknown field: `of_tomorrow`"):
                from_json(kind, newer)


@pytest.mark.parametrize("kind", [kind for kind in STORED_KINDS if dataclasses.is_dataclass(kind)])
def test_only_a_field_with_a_default_may_be_missing(kind: Any) -> None:
    for field in dataclasses.fields(kind):
        stored = stored_example(kind)
        del stored[field.name]
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        if default is dataclasses.MISSING:
            with pytest.raises(ValueError, match=field.name):
                from_json(kind, stored)
        else:
            assert getattr(from_json(kind, stored), field.name) == default


class Position(NamedTuple):
    term: int
    offset: int = 0


@pytest.mark.parametrize("items", [[], [1], [1, 2, 3]])
def test_a_named_tuple_needs_all_of_its_items(items: list[int]) -> None:
    with pytest.raises(ValueError, match="2"):
        from_json(Position, items)


def test_arrays_and_subclasses_of_str_are_sent_to_other_hosts() -> None:
    class Advice(str):
        __slots__ = ()

    sent = json.dumps(to_json((array("Q", [1, 2**64 - 1]), Advice("restart"))))
    assert from_json(tuple[array[int], str], json.loads(sent)) == (array("Q", [1, 2**64 - 1]), "restart")


def test_annotations_may_use_lazy_imports_and_type_statements() -> None:
    program = """
from dataclasses import dataclass
from backstay.text.typed_json import from_json
lazy from pathlib import Path
type Files = tuple[Path, ...]
@dataclass
class Plan:
    files: Files
    directory: Path | None
print(from_json(Plan, {"files": ["a"], "directory": "b"}))
"""
    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert printed == "Plan(files=(PosixPath('a'),), directory=PosixPath('b'))\n"
