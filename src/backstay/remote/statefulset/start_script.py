"""Warns of a start script that cannot start the first pod a second time. Pure.

With a password, the newest script of Bitnami's images lists the members without a login, and ends if etcd refuses that. etcdctl
takes a login from ETCDCTL_USER. But backstay cannot see which script an image has, and this variable breaks the older scripts,
which pass --user. So it neither refuses nor sets the variable.
"""

from backstay.cluster.etcd_binary import version_numbers

_OLDEST_IMAGE = (3, 6)
"""No image of an earlier release of etcd has that script."""


def login_notices(first_pod: str, image: str) -> list[str]:
    """For a plan that starts `first_pod`, whose container has Bitnami's password and lacks ETCDCTL_USER."""
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    if "." in tag and version_numbers(tag) < _OLDEST_IMAGE:
        return []
    return [
        f"with a password, Bitnami's newest start script cannot start {first_pod} on existing data. If the log of that pod "
        'then says "Failed to enable etcd authentication", give the pods the variable ETCDCTL_USER with the value root:PASSWORD, '
        "and continue with --resume"
    ]
