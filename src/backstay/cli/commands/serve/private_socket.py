"""The default address of `serve --from`: a unix socket that only its owner can open, because a backup contains every Secret."""

import os

from backstay import errors
from backstay.durable.shared_memory import private_directory
from backstay.errors.suggest import OWN, READ_ONLY, suggest
from backstay.runtime import machine


def private_url() -> str:
    """Return the URL of a socket in this user's private directory. Raises `ListeningFailed`."""
    directory = private_directory(creates=True)
    if directory is None:
        raise errors.ListeningFailed(
            "cannot create a private directory for the server's socket",
            where=str(machine.shared_memory()),
            next_step="specify a socket with --listen-client-urls unix:///PATH",
        )
    return f"unix://{directory}/serve-{os.getpid()}.sock"


def connection_help(url: str) -> str:
    """Return the text that explains how to connect to the private socket."""
    return (
        "Serving the backup on a socket that other users cannot open. To connect:\n"
        f"  {suggest(OWN, 'backstay keys live --endpoints {}', url)}\n"
        f"  {suggest(READ_ONLY, 'etcdctl get / --prefix --keys-only --endpoints {}', url)}\n"
        "To use a TCP port instead, add --listen-client-urls."
    )
