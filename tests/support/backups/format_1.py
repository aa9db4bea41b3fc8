"""Repositories of format 1, which only earlier releases create."""

from __future__ import annotations

from contextlib import AbstractContextManager
from functools import partial
from unittest import mock

from backstay.repository.repository import Founding


def creating_format_1() -> AbstractContextManager[object]:
    """In this block, the commands of this process create repositories as 0.7.0 does."""
    return mock.patch("backstay.backups.create.init.Founding", partial(Founding, format=1))
