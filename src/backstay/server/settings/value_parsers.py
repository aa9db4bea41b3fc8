"""Parse raw settings into typed values. Errors identify the source of the invalid value, such as `--name`."""

from collections.abc import Callable, Mapping
from pathlib import Path

from backstay import errors
from backstay.errors import BackstayError
from backstay.server.settings.flag_table import FLAGS
from backstay.server.settings.flag_types import FlagType, Given
from backstay.text import go_syntax
from backstay.text.go_syntax import Url


class Texts:
    """Typed access to the raw settings, with fallback to their defaults. The parsing methods raise `SettingInvalid` for
    an invalid value.
    """

    def __init__(self, given: Mapping[str, Given]) -> None:
        self._given = given

    def origin(self, name: str) -> str:
        """Return the source of a setting, such as an environment variable, or its flag name if it is unset."""
        return self._given[name].origin if name in self._given else f"--{name}"

    def has(self, name: str) -> bool:
        """Check whether a setting was explicitly specified."""
        return name in self._given

    def text(self, name: str) -> str:
        """Return the raw value of a setting, or its default."""
        return self._given[name].text if name in self._given else FLAGS[name].default

    def switch(self, name: str) -> bool:
        """Parse a setting as a boolean."""
        return self._read(name, go_syntax.switch)

    def number(self, name: str) -> int:
        """Parse a setting as an integer."""
        return self._read(name, go_syntax.signed if FLAGS[name].kind is FlagType.SIGNED else go_syntax.number)

    def seconds(self, name: str) -> float:
        """Parse a setting as a duration, in seconds."""
        return self._read(name, go_syntax.duration)

    def words(self, name: str) -> tuple[str, ...]:
        """Parse a setting as a comma-separated list."""
        return go_syntax.words(self.text(name))

    def urls(self, name: str) -> tuple[Url, ...]:
        """Parse a setting as a list of URLs."""
        return self._read(name, go_syntax.urls) if self.text(name) or self.has(name) else ()

    def path(self, name: str) -> Path | None:
        """Parse a setting as a file path, or return None if it is empty."""
        return Path(text) if (text := self.text(name)) else None

    def listening(self, name: str) -> tuple[Url, ...]:
        """Parse a setting as a list of URLs that are valid listen addresses."""
        found = self.urls(name)
        for url in found:
            try:
                go_syntax.binding(url)
            except ValueError as problem:
                raise self.invalid(name, str(problem)) from None
        return found

    def invalid(self, name: str, why: str, next_step: str = "") -> BackstayError:
        """Build the error for an invalid setting."""
        return errors.SettingInvalid(
            f"the setting `{name}` is invalid", where=self.origin(name), why=why, next_step=next_step
        )

    def _read[Value](self, name: str, read: Callable[[str], Value]) -> Value:
        try:
            return read(self.text(name))
        except ValueError as problem:
            raise self.invalid(name, str(problem), f"specify {FLAGS[name].kind.value}") from None
