"""The metadata of the image: its program, its user, its version."""

import backstay
from tools.image.layout import ImageFacts
from tools.image.root import PROGRAM, ROOT
from tools.release.names import read_names

_USER = "65532:65532"
"""Nobody who owns anything; the CronJob says root where the keys of etcd are root's."""


def image_name(tag: str = backstay.__version__) -> str:
    """NAME:TAG, with the name of releases unless `tag` has one. containerd cannot run an imported image that has only a tag."""
    return tag if ":" in tag else f"{read_names(ROOT).image}:{tag}"


def image_facts(tag: str, epoch: int) -> ImageFacts:
    """The metadata of the image with this tag, created at `epoch`."""
    return ImageFacts(
        tag,
        epoch,
        (f"/{PROGRAM}",),
        _USER,
        {"PATH": "/usr/bin", "LANG": "C.UTF-8", "PYTHONDONTWRITEBYTECODE": "1"},
        {
            "org.opencontainers.image.title": "backstay",
            "org.opencontainers.image.version": backstay.__version__,
            "org.opencontainers.image.licenses": "Apache-2.0",
            "org.opencontainers.image.description": "Verified backups of etcd, and restores that are proven",
        },
    )
