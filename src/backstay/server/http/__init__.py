"""Serves the JSON gateway, health, version and metrics of a store over HTTP/1.1.

The console and `kube shell` need only `connection` and `messages`, so the service is imported on demand.
"""

from typing import TYPE_CHECKING

from backstay.runtime.lazy_imports import lazy_names
from backstay.telemetry.histograms import Durations, doubling

if TYPE_CHECKING:
    from backstay.server.http.service import HttpOptions, HttpService
    from backstay.server.http.statistics import Statistics

_HOMES = {"HttpOptions": "service", "HttpService": "service", "Statistics": "statistics"}
__all__ = ["Durations", "HttpOptions", "HttpService", "Statistics", "doubling"]
__getattr__ = lazy_names(__name__, _HOMES)
