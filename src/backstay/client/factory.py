"""Creates a client for the given address, falling back to the address in the environment and then to the etcd on this host."""

import math
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from backstay.client.async_client import AsyncEtcd
from backstay.client.sync_client import Etcd
from backstay.etcd import timeouts
from backstay.etcd.connection_options import ConnectionOptions
from backstay.resolve.clusters import host_root, reach
from backstay.resolve.connection_options import password_required, resolve


def connect(
    address: str | Sequence[str] | None = None, *, user: str | None = None, password: str | None = None,
    ca: str | Path | None = None, cert: str | Path | None = None, key: str | Path | None = None,
    timeout: float | None = None,
) -> Etcd:  # fmt: skip
    """Return a client for the etcd at `address`, which may be a list of a cluster's endpoints.

    Omitted arguments are read from the same environment variables that `etcdctl` and `backstay` use, such as
    `ETCDCTL_ENDPOINTS` and `BACKSTAY_ENDPOINTS`. If there is no address, the client uses the etcd on this host. `ca`,
    `cert` and `key` are file paths, and `timeout` is the per-request timeout in seconds. The connection is opened on
    the first request.

    Raise `Usage` if the settings are invalid, and `NoEtcdFound` if no etcd can be located.
    """
    return Etcd(_options(address, user, password, ca, cert, key, timeout))


def connect_async(
    address: str | Sequence[str] | None = None, *, user: str | None = None, password: str | None = None,
    ca: str | Path | None = None, cert: str | Path | None = None, key: str | Path | None = None,
    timeout: float | None = None,
) -> AsyncEtcd:  # fmt: skip
    """Return an asynchronous client for use with `async with` and `await`. The arguments are the same as for `connect`."""
    return AsyncEtcd(_options(address, user, password, ca, cert, key, timeout))


def _options(
    address: str | Sequence[str] | None, user: str | None, password: str | None,
    ca: str | Path | None, cert: str | Path | None, key: str | Path | None, timeout: float | None,
) -> ConnectionOptions:  # fmt: skip
    addresses = () if address is None else (address,) if isinstance(address, str) else tuple(address)
    given = {"cacert": ca, "cert": cert, "key": key, "user": user, "password": password}
    flags: dict[str, tuple[str, ...]] = {name: (str(value),) for name, value in given.items() if value is not None}
    if addresses:
        flags["endpoints"] = addresses
    if timeout is not None:
        flags["command_timeout"] = (f"{timeout}s",)
    settings = password_required(resolve(flags, os.environ))
    # Let watches reconnect indefinitely while the caller is iterating.
    options = replace(
        reach(settings, root=host_root(os.environ)).options, watch_resume_seconds=math.inf, waits_for_ready=True
    )
    if len(options.endpoints) == 1:
        return options
    return replace(
        options,
        keepalive_interval_seconds=timeouts.LEAST_KEEPALIVE_INTERVAL,
        keepalive_timeout_seconds=min(options.keepalive_timeout_seconds, timeouts.FAILOVER_KEEPALIVE_TIMEOUT),
    )
