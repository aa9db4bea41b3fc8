"""The etcd version that backstay emulates and reports to clients."""

from typing import Final

VERSION: Final = "3.7.3"
CLUSTER_VERSION: Final = "3.7.0"
