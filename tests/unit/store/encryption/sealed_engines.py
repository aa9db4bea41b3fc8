"""Engines whose values are sealed, in memory and in their log."""

import random

from backstay.store.encryption import Sealing
from backstay.store.encryption.key_file import new_key_file, read_key_file
from backstay.store.engine import Engine, EngineOptions
from backstay.text.values import ClusterId, MemberId
from tests.unit.store.engine.engines import HandClock, PlainHashes
from tests.unit.store.sample_states import empty

SECRET = bytes(range(32))


def keys(*secrets: bytes, plain: bool = False) -> Sealing:
    """The keys of a key file with these secrets, the newest first; with `plain`, the file turns encryption off."""
    text = ""
    for secret in reversed(secrets or (SECRET,)):
        text = new_key_file(secret, text)
    return read_key_file("plain\n" + text if plain else text, "keys")


def engine(sealing: Sealing | None) -> Engine:
    """An engine over an empty store."""
    state = empty()
    state.sealing = sealing
    return Engine(
        state, HandClock(), random.Random(1), EngineOptions(MemberId(1), ClusterId(1)), passwords=PlainHashes()
    )
