"""The state that a command has read, in words that still mean it after later backups and deletions.

Without --at, a repeated command searches anew, and `latest` or `yesterday` move on. A person who has just followed our advice to
delete an object would get that very object back.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from backstay import errors
from backstay.cli.commands.kube.options import KubeSettings
from backstay.cli.options.option_groups import TYPED, given_flags
from backstay.errors.suggest import OWN, Command, advice, fragment, options, suggest
from backstay.resolve.folders import needs_choice
from backstay.resolve.point_in_time import file_of_opened, name_of_opened
from backstay.resolve.sources import find_repository

if TYPE_CHECKING:
    from backstay.kube.objects import Objects

_READING = ("identity", "cluster", "encryption_config", "kms_keys", "kms_socket", "prefix")
"""The options without which another command could not read the source."""
_CONNECTING = ("endpoints", "cacert", "cert", "key")


class StateRead:
    """The state `objects` of `source`. `kube` has the options as the user has typed them."""

    def __init__(self, source: str, objects: Objects, kube: KubeSettings) -> None:
        self._source, self._revision = source, kube.revision
        self._at = self._typed_at = kube.sources.at
        self._has_other_source = False
        if (repository := find_repository(source, kube.sources.access)) is not None:
            location, point, _ = repository
            self._at, self._revision = name_of_opened(objects), 0
            self._typed_at = point or self._typed_at
            if point:
                self._has_other_source = True
                self._source = location if point == source else source.removesuffix(f"@{point}")
        elif needs_choice(source):
            self._source, self._at, self._typed_at = str(file_of_opened(objects)), "", source
            self._has_other_source = True

    @property
    def restore(self) -> Command:
        """`kube restore` of this state, without a selection."""
        line = suggest(OWN, "backstay kube restore {}", self._source)
        state = options("--at", [self._at] if self._at else []), options("--revision", filter(None, [self._revision]))
        return fragment("{}{}{}{}", line, *state, _typed_options(is_live=self._source == "live"))

    @property
    def reminder(self) -> str:
        """What a person must change in the command to read this state again; empty if nothing."""
        if self._at == self._typed_at:
            return ""
        if self._has_other_source:
            words = fragment("{}{}", self._source, options("--at", [self._at] if self._at else []))
            return advice("to read this state again, repeat the command with `{}` as its source", words)
        return advice("to read this state again, repeat the command with `{}`", fragment("--at {}", self._at))

    @contextmanager
    def named_in_advice(self) -> Iterator[None]:
        """Add the reminder to the next step of each error of this block."""
        try:
            yield
        except errors.BackstayError as problem:
            if self.reminder:
                problem.next_step = advice("{}\n{}", problem.next_step, self.reminder)
            raise


def _typed_options(*, is_live: bool) -> Command:
    context, typed = click.get_current_context(), fragment("")
    for name in _READING:
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            value = context.meta[TYPED][name]
            values = value if isinstance(value, tuple) else [value]
            typed = fragment("{}{}", typed, options(f"--{name.replace('_', '-')}", values))
    for name in _CONNECTING if is_live else ():
        typed = fragment("{}{}", typed, options(f"--{name}", given_flags(context).get(name, ())))
    return typed
