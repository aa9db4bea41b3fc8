"""The extension decodes typed objects as its twin in Python does, spoiled ones too; and the sieve of a search misses nothing."""

import random
from collections.abc import Iterator
from typing import Any

import pytest

from backstay.kube.decode.plan import Plans
from backstay.kube.decode.value import ValueDecoder
from backstay.kube.release import Release
from backstay.kube.schema import shipped_table
from backstay.kube.search import for_text
from backstay.kube.search_prefilter import sieve_for
from backstay.runtime import native
from backstay.sources import open_direct
from backstay.sources.selection import Selection
from tests.support.harness.native_twins import without_extension
from tests.support.samples import kubernetes_cases

RELEASE = Release(1, 37)


@pytest.fixture(scope="module")
def values(tmp_path_factory: pytest.TempPathFactory) -> list[bytes]:
    """Real values of every kind."""
    case = kubernetes_cases.case("k1.37.2", tmp_path_factory.mktemp("values"))
    with open_direct(str(case.snapshot)) as source:
        found = [item.value for item in source.items(Selection())]
    return random.Random(1).sample(found, min(len(found), 800))


def spoiled(value: bytes, chance: random.Random) -> bytes:
    changed = bytearray(value)
    for _ in range(chance.choice([0, 1, 3])):
        changed[chance.randrange(len(changed))] = chance.choice([0, 1, 0x0A, 0x80, 0xFF])
    return bytes(changed[: chance.randrange(len(changed))] if chance.random() < 0.1 else changed)


@pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")
def test_objects_are_decoded_alike(values: list[bytes]) -> None:
    fast = ValueDecoder(Plans(shipped_table(), RELEASE))
    with without_extension():
        plain = ValueDecoder(Plans(shipped_table(), RELEASE))
    chance = random.Random(2)
    for value in values:
        for each in (value, spoiled(value, chance), spoiled(value, chance)):
            found, wanted = fast.decode(each), plain.decode(each)
            assert found == wanted
            assert list(found.json or ()) == list(wanted.json or ())  # the order of fields is part of what is printed


def texts(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for name, each in value.items():
            yield name
            yield from texts(each)
    elif isinstance(value, list):
        for each in value:
            yield from texts(each)
    elif value is not None:
        yield str(value)


@pytest.mark.extended
def test_the_prefilter_passes_every_match_of_a_search(values: list[bytes]) -> None:
    decoder, chance = ValueDecoder(Plans(shipped_table(), RELEASE)), random.Random(3)
    objects = [(value, json) for value in values if (json := decoder.decode(value).json) is not None]
    words = sorted({text for _, json in chance.sample(objects, 60) for text in texts(json) if text})
    for word in chance.sample(words, 80):
        start = chance.randrange(len(word))
        wanted = word[start : start + chance.choice([3, 8, 40])]
        sieve = sieve_for(wanted, RELEASE)
        if sieve is None:
            continue
        search = for_text(wanted, ignore_case=False)
        assert all(sieve.may_hold(value) or not any(search(json)) for value, json in objects), wanted


@pytest.mark.parametrize("wanted", ["8080", "true", "metadata", "10m0s", "2026-11", 'a"b', "", "<x"])
def test_text_that_printing_may_generate_is_not_prefiltered(wanted: str) -> None:
    assert sieve_for(wanted, RELEASE) is None


def test_an_image_is_looked_for_in_the_bytes(values: list[bytes]) -> None:
    sieve = sieve_for("registry.example.com/web:1.4", RELEASE)
    assert sieve is not None
    assert sum(map(sieve.may_hold, values)) < len(values) / 5
