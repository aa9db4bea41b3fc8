"""The order in which a running cluster gets its objects, which differs from the order of an export in two places.

services          before configuration: a webhook may have to accept each ConfigMap, and works only with its Service
custom objects    before workloads: their operator is a workload, and would write a new status before the old status is restored

`schedule` refines this order of types for single objects.
"""

from backstay.kube.export import sort_key
from backstay.kube.values import Identity

_NETWORK, CUSTOM, ADMISSION = 55, 75, 99
_OTHERS = 90
"""The stage that custom objects have in an export."""


def rank(identity: Identity) -> tuple[int, int]:
    """Objects with a lower rank are written first; objects with the same rank are written at the same time."""
    stage, position, *_ = sort_key(identity)
    if identity.group_resource in ("services", "endpoints", "endpointslices.discovery.k8s.io"):
        return _NETWORK, position
    return (CUSTOM if stage == _OTHERS else stage), position
