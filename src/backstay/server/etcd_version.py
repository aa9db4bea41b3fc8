"""The version that clients see: backstay behaves like this release of etcd."""

from typing import Final

VERSION: Final = "3.7.3"
CLUSTER_VERSION: Final = "3.7.0"
