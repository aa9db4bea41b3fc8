"""The response types that page handlers return: a page, a redirect or the output of a command."""

from http import HTTPStatus
from itertools import pairwise
from typing import Any, NamedTuple

type Words = tuple[str, ...]
"""The arguments of a backstay command, without the executable name, such as `("kube", "get", "backup.db", "pods")`."""


class Options(NamedTuple):
    """The command-line options needed to open the console's data source. They are added to the commands shown on its pages."""

    repository: Words = ()
    source: Words = ()
    """Options that apply only to commands with a SOURCE argument, such as the etcd endpoints."""
    kube: Words = ()
    """Options for `kube` subcommands. Of these, `--encryption-config` also applies to `restore-keys`."""

    def of(self, command: Words) -> Words:
        """Return the options that apply to `command`."""
        if command[:1] in (("status",), ("show",), ("verify",), ("restore",), ("recover",)):
            return self.repository
        if command[:1] == ("restore-keys",):
            keys = (word for pair in pairwise(self.kube) if pair[0] == "--encryption-config" for word in pair)
            return (*self.repository, *self.source, *keys)
        return (*self.repository, *self.source, *(self.kube if command[:1] == ("kube",) else ()))


class Page(NamedTuple):
    """A template in `files/` and the variables to render it with."""

    template: str
    values: dict[str, Any]
    status: HTTPStatus = HTTPStatus.OK


class Redirect(NamedTuple):
    """A redirect to another console URL."""

    target: str


class Output(NamedTuple):
    """A response that contains the output of a command. `name` is the file name for a download; if it is empty, the
    browser displays the output.
    """

    words: Words
    form: str
    name: str = ""


type Answer = Page | Redirect | Output
