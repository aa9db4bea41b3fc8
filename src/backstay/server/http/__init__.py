"""Serves the JSON gateway, health, version and metrics of a store over HTTP/1.1."""

from backstay.server.http.service import HttpOptions, HttpService
from backstay.server.http.statistics import Statistics
from backstay.telemetry.histograms import Durations, doubling

__all__ = ["Durations", "HttpOptions", "HttpService", "Statistics", "doubling"]
