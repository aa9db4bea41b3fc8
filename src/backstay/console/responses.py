"""The results of page functions: a page, another address, or the output of a command."""

from http import HTTPStatus
from itertools import pairwise
from typing import Any, NamedTuple

type Words = tuple[str, ...]
"""A command of backstay without its first word, one argument each: `("kube", "get", "backup.db", "pods")`."""


class Options(NamedTuple):
    """The options that open the source of a console, for the commands on its pages."""

    repository: Words = ()
    source: Words = ()
    """Options that only commands with a SOURCE have, such as the endpoints of etcd."""
    kube: Words = ()
    """Options that only the commands of `kube` have."""

    def of(self, command: Words) -> Words:
        """The options for a command."""
        if command[:1] in (("status",), ("show",), ("verify",), ("restore",), ("recover",)):
            return self.repository
        if command[:1] == ("restore-keys",):
            keys = (word for pair in pairwise(self.kube) if pair[0] == "--encryption-config" for word in pair)
            return (*self.repository, *self.source, *keys)
        return (*self.repository, *self.source, *(self.kube if command[:1] == ("kube",) else ()))


class Page(NamedTuple):
    """A template of `files/` with its values."""

    template: str
    values: dict[str, Any]
    status: HTTPStatus = HTTPStatus.OK


class Redirect(NamedTuple):
    """A redirect to another address of the console."""

    target: str


class Output(NamedTuple):
    """The output of a command. `name` is the file name of a download; if it is empty, the browser shows the text."""

    words: Words
    form: str
    name: str = ""


type Answer = Page | Redirect | Output
