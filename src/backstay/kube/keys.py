"""Map between etcd keys and Kubernetes object names. For example, `/registry/services/specs/default/web` is the Service
`web` in the namespace `default`.

    /<prefix>/<resource path>/<namespace>/<name>         /registry/pods/default/web
    /<prefix>/<resource path>/<name>                     /registry/minions/node-1

Names cannot contain a slash, so the number of segments shows whether an object is namespaced, even if its resource is
unknown. A first segment that contains a dot is an API group, because custom groups must contain a dot and resource
names do not.

The prefix is the API server's `--etcd-prefix`. It is usually `/registry`, but OpenShift uses `/kubernetes.io` and
`/openshift.io`.
"""

import functools
from collections.abc import Iterable, Iterator

from backstay.kube.resources import Resource, Resources
lazy from backstay.kube.values import Identity

REGISTRY = "/registry"
PREFIXES = (REGISTRY, "/kubernetes.io", "/openshift.io")
"""The etcd key prefixes that are tried by default."""

COMPACTION_KEY = b"compact_rev_key"
"""The key that API servers write to coordinate compaction. It is not under the API server's key prefix."""

_DIRECTORY_LIMIT = 100_000
_make = tuple.__new__


def clean_prefix(text: str) -> str:
    """Normalise a key prefix as the API server does, with one leading slash and no trailing or repeated slashes."""
    return "/" + "/".join(part for part in text.split("/") if part)


@functools.cache
def _built_in() -> Resources:
    return Resources()


class Layout:
    """The mapping between a cluster's objects and their etcd keys. `resources` may include resources defined by the
    cluster's CRDs.
    """

    def __init__(self, prefixes: Iterable[str] = PREFIXES, resources: Resources | None = None) -> None:
        self.prefixes = tuple(dict.fromkeys(clean_prefix(prefix) for prefix in prefixes))
        self.resources = resources or _built_in()
        self._starts = tuple(f"{prefix}/".encode() for prefix in self.prefixes)
        # Cache of (group, resource, kind, namespace) by key directory, which is everything before the last slash. A
        # database has few directories, so nearly every key needs only one dictionary lookup.
        self._directories: dict[bytes, tuple[str, str, str, str] | None] = {}

    def use(self, resources: Resources) -> None:
        """Replace the known resources with `resources`, which include the cluster's custom resources, and clear the cache."""
        self.resources = resources
        self._directories.clear()

    def identify(self, key: bytes) -> Identity | None:
        """Return the identity of the object stored at `key`, or None if the key is outside the prefixes or is not an
        object key.
        """
        directory, _, name = key.rpartition(b"/")
        try:
            known = self._directories[directory]
        except KeyError:
            known = self._read_directory(directory)
            if len(self._directories) < _DIRECTORY_LIMIT:
                self._directories[directory] = known
        if known is None or not name:
            return None
        group, resource, kind, namespace = known
        # Call `tuple.__new__` directly for speed, because this runs for every key in a listing.
        return _make(Identity, (group, "", resource, kind, namespace, name.decode("utf-8", "backslashreplace")))

    def key(self, resource: Resource, name: str, namespace: str = "", *, prefix: str = "") -> bytes:
        """Return the etcd key of an object. If `prefix` is empty, the layout's first prefix is used."""
        return self.directory(resource, namespace, prefix=prefix) + name.encode("utf-8", "surrogateescape")

    def directory(self, resource: Resource, namespace: str = "", *, prefix: str = "") -> bytes:
        """Return the key prefix of a resource, optionally limited to one namespace. The result ends with a slash."""
        parts = [clean_prefix(prefix or self.prefixes[0]), resource.stored_below]
        if namespace and resource.namespaced:
            parts.append(namespace)
        return "/".join(parts).replace("//", "/").encode("utf-8", "surrogateescape") + b"/"

    def candidates(self, text: str) -> Iterator[bytes]:
        """Yield the etcd keys that the user may mean by `text`, most likely first, starting with `text` itself.

        For example, `/registry/services/default/web` resolves to `/registry/services/specs/default/web`, and `nodes/a`
        to `/registry/minions/a`. The forms `deployments.apps/default/web` and `deploy/default/web` are also accepted.
        """
        written = text.encode("utf-8", "surrogateescape")
        seen = {written}
        yield written
        inside = text
        prefixes = self.prefixes
        for prefix in (*self.prefixes, *PREFIXES):
            if text.startswith(f"{prefix}/"):
                inside = text[len(prefix) + 1 :]
                # If the cluster does not use the prefix in `text`, try the same path under the prefixes that it does
                # use.
                prefixes = (prefix,) if prefix in self.prefixes else self.prefixes
                break
        segments = [part for part in inside.split("/") if part]
        for prefix in prefixes:
            for guess in self._guesses(segments):
                key = f"{prefix}/{guess}".encode("utf-8", "surrogateescape")
                if key not in seen:
                    seen.add(key)
                    yield key

    def _guesses(self, segments: list[str]) -> Iterator[str]:
        if len(segments) < 2:
            return
        yield "/".join(segments)
        first, rest = segments[0], segments[1:]
        for words, names in ((first, rest), (f"{rest[0]}.{first}", rest[1:]), (rest[0], rest[1:])):
            resource = self.resources.find(words)
            if resource is not None and names:
                yield "/".join((resource.stored_below, *names))
                if resource.namespaced and len(names) == 1:
                    yield "/".join((resource.stored_below, "default", *names))

    def _read_directory(self, directory: bytes) -> tuple[str, str, str, str] | None:
        for start in self._starts:
            if directory.startswith(start):
                segments = directory[len(start) :].decode("utf-8", "backslashreplace").split("/")
                return self._read_segments(segments)
        return None

    def _read_segments(self, segments: list[str]) -> tuple[str, str, str, str] | None:
        for size in (2, 1):
            resource = self.resources.stored_at("/".join(segments[:size])) if len(segments) >= size else None
            if resource is not None:
                namespaces = segments[size:]
                if len(namespaces) > 1:
                    return None
                return resource.group, resource.resource, resource.kind, "".join(namespaces)
        # For an unknown resource, a first segment that contains a dot is the API group and is followed by the plural
        # name.
        group, rest = (segments[0], segments[1:]) if "." in segments[0] else ("", segments)
        if not rest or not rest[0] or len(rest) > 2:
            return None
        return group, rest[0], "", "".join(rest[1:])
