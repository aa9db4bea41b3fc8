"""Read Kubernetes Events directly from etcd to find out why the kubelet killed etcd's static pod.

At its default verbosity, the kubelet does not log failed probes. It only emits an Event, and the API server may not be
ready to serve it yet.
"""

import re
from collections.abc import Iterable

from backstay.doctor.facts import Facts
from backstay.etcd.client import Client
from backstay.etcd.messages.requests import prefix_end
from backstay.host.logs import LONGEST, SHORT_LIFE_SECONDS, time_of
from backstay.kube.event_time import last_observed
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject
lazy from backstay.kube.decode import ValueDecoder
lazy from backstay.kube.decode.plan import Plans
lazy from backstay.kube.schema import shipped_table

_KILLING = re.compile(r"failed (liveness|startup) probe")
_MOST_EVENTS = 200


def read_probe_failure(facts: Facts) -> str:
    """Read the Events of the kubeadm etcd pod from etcd and return the result of `probe_failure`. Client errors are propagated."""
    if facts.options is None or facts.installation is None:
        return ""
    prefix = f"/registry/events/kube-system/etcd-{facts.installation.name}.".encode()
    with Client(facts.options) as client:
        items = client.kv.range(prefix, range_end=prefix_end(prefix), limit=_MOST_EVENTS, serializable=True).items
    if not items:
        return ""
    table = shipped_table()
    decoder = ValueDecoder(Plans(table, table.newest(), with_managed_fields=False))
    return probe_failure((decoder.decode(item.value).json or {} for item in items), facts.now.timestamp())


def probe_failure(events: Iterable[JsonObject], now: float) -> str:
    """Return the failure message if the kubelet has just killed the container because of a failed probe. Otherwise
    return an empty string.

    Probes also fail during a normal start, so a failure is reported only if there is a matching Event about the kill.
    """
    dated = sorted((time_of(last_observed(event)) or 0, text(event, "message")) for event in events)
    messages = [message for time, message in reversed(dated) if now - time < SHORT_LIFE_SECONDS]
    killing = next(filter(None, map(_KILLING.search, messages)), None)
    if killing is None:
        return ""
    failures = (message for message in messages if message.lower().startswith(f"{killing[1]} probe failed"))
    return next(failures, killing.string).replace('"', "")[:LONGEST]
