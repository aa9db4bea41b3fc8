"""The order in which objects are restored to a live cluster. It differs from the export order in two ways:

* Services precede configuration, because a webhook that must admit each ConfigMap needs its Service.
* Custom resources precede workloads, because their Kubernetes operator would otherwise write a new status before the
  old one is restored.

`schedule` refines this order for individual objects.
"""

from backstay.kube.export import sort_key
from backstay.kube.values import Identity

_NETWORK, CUSTOM, ADMISSION = 55, 75, 99
_OTHERS = 90
"""The number of the export stage that contains custom resources."""


def rank(identity: Identity) -> tuple[int, int]:
    """Return an object's position in the restore order. Normally, lower ranks are written first and equal ranks are
    written concurrently.
    """
    stage, position, *_ = sort_key(identity)
    if identity.group_resource in ("services", "endpoints", "endpointslices.discovery.k8s.io"):
        return _NETWORK, position
    return (CUSTOM if stage == _OTHERS else stage), position
