"""Parses a `docker run` or `podman run` command that starts etcd from a systemd unit. Paths in etcd's flags refer to
the container.

Used by the `systemd` module. This module does no I/O.

    podman run --name etcd -v /srv/etcd:/data quay.io/coreos/etcd:v3.6.1 etcd --data-dir=/data
"""

import posixpath
import re
from collections.abc import Iterator, Sequence

from backstay.host.discovery.pod_manifest import Container, Mount

_VOLUMES = {
    "docker": "/var/lib/docker/volumes/{}/_data",
    "podman": "/var/lib/containers/storage/volumes/{}/_data",
}
"""The host path at which each container runtime stores named volumes."""
_IMAGE = re.compile(r"etcd(?:[:@].*)?")


def container_of(words: Sequence[str]) -> Container | None:
    """Parse a `docker run` or `podman run` command line into a `Container`. Return None if the command does not run an
    etcd image.
    """
    runner = next((name for word in words if (name := posixpath.basename(word)) in _VOLUMES), "")
    if not runner or "run" not in words:
        return None
    start = words.index("run") + 1
    image = next((index for index in range(start, len(words)) if _is_image(words, index)), None)
    if image is None:
        return None
    options = list(_options(words[start:image]))
    mounts = [mount for name, value in options if (mount := _mount(name, value, _VOLUMES[runner])) is not None]
    settings = [value.partition("=") for name, value in options if name in ("-e", "--env")]
    user, _, group = next((value for name, value in options if name in ("-u", "--user")), "").partition(":")
    return Container(
        name="etcd",
        image=words[image],
        words=words[image + 1 :] or ["etcd"],
        variables={name: value for name, _, value in settings},
        mounts=sorted(mounts, key=lambda mount: -len(mount.inside.rstrip("/"))),
        user=user if user.isdigit() else "",  # A user name can only be resolved to a UID inside the image.
        group=group if group.isdigit() else "",
    )


def environment_files(words: Sequence[str]) -> list[str]:
    """Return the host paths of the files passed with `--env-file`."""
    return [value for name, value in _options(words) if name == "--env-file"]


def variables_of(text: str) -> dict[str, str]:
    """Parse a Docker `--env-file`. Quotes and spaces are treated as part of the value."""
    lines = (line.lstrip().partition("=") for line in text.splitlines() if not line.lstrip().startswith("#"))
    return {name: value for name, equals, value in lines if equals and name and " " not in name}


def _is_image(words: Sequence[str], index: int) -> bool:
    """Check whether a word is the etcd image name rather than the value of an option such as `--name`."""
    before = words[index - 1]
    is_value = before.startswith("--") and "=" not in before and ":" not in words[index] and "/" not in words[index]
    is_path = words[index].startswith(("/", "-"))  # For example, the value in `-v /var/lib/etcd:/var/lib/etcd:rw`.
    return _IMAGE.fullmatch(posixpath.basename(words[index])) is not None and not (is_value or is_path)


def _options(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield (option, value) pairs, accepting the forms `-v A`, `-vA`, `--volume A` and `--volume=A`."""
    for index, word in enumerate(words):
        name, equals, value = word.partition("=")
        if word.startswith("--") and equals:
            yield name, value
        elif word[:2] in ("-v", "-e") and len(word) > 2 and not word.startswith("--"):
            yield word[:2], word[2:].removeprefix("=")
        elif word.startswith("-") and index + 1 < len(words):
            yield word, words[index + 1]


def _mount(name: str, value: str, volumes: str) -> Mount | None:
    if name in ("-v", "--volume"):
        outside, colon, rest = value.partition(":")
        inside = rest.partition(":")[0]
    elif name == "--mount":
        parts = dict(part.partition("=")[::2] for part in value.split(","))
        outside = parts.get("source") or parts.get("src") or ""
        inside = colon = parts.get("target") or parts.get("destination") or parts.get("dst") or ""
    else:
        return None
    if not colon or not outside:
        return None
    return Mount(inside, outside if outside.startswith("/") else volumes.format(outside))
