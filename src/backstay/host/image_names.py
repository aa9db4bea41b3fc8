"""Helpers for container image names.

A name has the form `REGISTRY/PATH:TAG@DIGEST`, in which everything except the path is optional.
"""


def full_name(name: str) -> str:
    """Normalise an image name to the form that containerd stores, with a registry and either a tag or a digest."""
    tagged, _, digest = name.partition("@")
    tag = tagged.rpartition("/")[2].partition(":")[2]
    return f"{repository_of(name)}@{digest}" if digest else f"{repository_of(name)}:{tag or 'latest'}"


def repository_of(name: str) -> str:
    """Return the registry and path of an image name, for example `docker.io/library/busybox` for `busybox:1.36`."""
    *parents, last = name.partition("@")[0].split("/")
    if not parents or not ("." in parents[0] or ":" in parents[0] or parents[0] == "localhost"):
        parents.insert(0, "docker.io")
    if parents == ["docker.io"]:
        parents.append("library")
    return "/".join([*parents, last.partition(":")[0]])
