"""Serves the web console for a `Story` test scenario. No source is specified, so the console reads every repository in
`backstay.toml`.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from backstay.cli.commands.console.site import made_site
from backstay.cli.output.reporter import Reporting
from backstay.kube.objects import Settings
from backstay.resolve.connection_options import resolve
from backstay.resolve.repositories import Access
from backstay.resolve.sources import Sources
from tests.support.backups.two_copy_story import Story
from tests.support.console.console_server import ConsoleClient, served


@contextmanager
def console_of(story: Story, *, with_key: bool = False) -> Iterator[ConsoleClient]:
    """Serve the console on the first host, optionally with the private key."""
    environment = story.hosts.environment() | ({"BACKSTAY_IDENTITY": str(story.hosts.key)} if with_key else {})
    sources = Sources(resolve({}, {}), Access.from_arguments((), environment))
    with served(made_site("", sources, Settings(), Reporting()), environment) as console:
        yield console
