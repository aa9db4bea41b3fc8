"""Ctrl-C while pyrage is imported: its Rust part would panic."""

import signal

import pytest

from backstay.crypto.pyrage_import import signals_wait


def test_a_signal_waits_until_the_import_is_done() -> None:
    done: list[str] = []
    with pytest.raises(KeyboardInterrupt), signals_wait():  # the order is what is tested
        signal.raise_signal(signal.SIGINT)
        done.append("imported")
    assert done == ["imported"]
    with pytest.raises(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)
