"""Find the objects that belonged to a deleted namespace or CRD. The result approximates what `kube restore` would
recreate, because it is based mainly on the objects' etcd keys.
"""

from collections.abc import Collection, Iterable, Iterator

from backstay.backups.deletions.log import Contents, Deletion
from backstay.etcd.client import Client
from backstay.etcd.messages.results import KeyValue
from backstay.etcd.messages.transactions import prefix_end
from backstay.formats.kubernetes_storage import has_controller, is_of_pod
from backstay.history.fingerprint import KeyTable, is_workload, key_hash, resource_of


def contents_in_etcd(client: Client, deletion: Deletion, revision: int) -> Contents:
    """Return the restorable objects of the deleted namespace or CRD at `revision`. Client errors are propagated."""
    resources = _resources(client, deletion, revision) if deletion.is_namespace else [_defined_resource(deletion)]
    directories = {_directory(deletion, resource) for resource in resources if resource != "events"}
    stored = _list(client, directories, revision)
    of_pods = set(_keys_of_pods(client, directories, revision))

    def is_managed(key: bytes) -> bool:
        workload = client.kv.get(key, revision=revision)
        return workload is not None and has_controller(workload.value)

    entries = ((one.key, one.create_revision, one.mod_revision, one.version, one.lease, None) for one in stored)
    return contents_in(KeyTable.of(entries, is_managed, of_pods), [deletion])[deletion.key]


def contents_in(table: KeyTable, deletions: Collection[Deletion]) -> dict[str, Contents]:
    """Return the restorable objects in `table` for each deleted namespace or CRD, keyed by the deletion's etcd key."""
    by_namespace = {one.name: one for one in deletions if one.is_namespace}
    by_resource = {_defined_resource(one): one for one in deletions if not one.is_namespace}
    found: dict[str, list[tuple[int, str]]] = {deletion.key: [] for deletion in deletions}
    for hashed, folder in table.followed_keys(with_rollouts=True):
        # Skip Endpoints, which a controller recreates even though they have no owner reference.
        if folder.resource == "services/endpoints":
            continue
        for deletion in filter(None, (by_namespace.get(folder.namespace), by_resource.get(folder.resource))):
            found[deletion.key].append((hashed, folder.resource))
    return {
        deletion.key: Contents(
            objects=1 + len(found[deletion.key]),
            directories=tuple(sorted({_directory(deletion, resource) for _, resource in found[deletion.key]})),
            missing=tuple(hashed for hashed, resource in found[deletion.key] if not is_workload(resource)),
        )
        for deletion in deletions
    }


def still_missing(client: Client, contents: Contents, revision: int) -> Contents:
    """Return an updated list of missing objects: `contents` without the keys that exist in etcd again at `revision`.
    Client errors are propagated.
    """
    return contents.without({key_hash(stored.key) for stored in _list(client, contents.directories, revision)})


def _resources(client: Client, deletion: Deletion, revision: int) -> Iterator[str]:
    """Yield the resource types that have keys in etcd. Only one key is read per type, and the rest are skipped."""
    start = _prefix(deletion).encode()
    end = prefix_end(start)
    while found := client.kv.range(start, range_end=end, revision=revision, limit=1, keys_only=True).items:
        start = found[0].key + b"\0"
        if resource := resource_of(found[0].key).decode():
            yield resource
            start = max(start, prefix_end(_resource_directory(deletion, resource).encode()))


def _list(client: Client, directories: Iterable[str], revision: int) -> Iterator[KeyValue]:
    for directory in sorted(directories):
        for page in client.kv.range_pages(directory.encode(), revision=revision, keys_only=True):
            yield from page.items


def _keys_of_pods(client: Client, directories: Iterable[str], revision: int) -> Iterator[bytes]:
    """Yield the keys of the objects that are owned by a pod. This requires reading the values, because a key does not
    show an object's owner.
    """
    for directory in map(str.encode, directories):
        if not is_workload(resource_of(directory).decode()):
            for page in client.kv.range_pages(directory, revision=revision):
                yield from (one.key for one in page.items if is_of_pod(one.value))


def _defined_resource(deletion: Deletion) -> str:
    """Return the key path of a CRD's objects, for example `example.com/widgets` for `widgets.example.com`."""
    plural, _, group = deletion.name.partition(".")
    return f"{group}/{plural}"


def _directory(deletion: Deletion, resource: str) -> str:
    directory = _resource_directory(deletion, resource)
    return f"{directory}{deletion.name}/" if deletion.is_namespace else directory


def _resource_directory(deletion: Deletion, resource: str) -> str:
    return _prefix(deletion) + ("services/specs/" if resource == "services" else f"{resource}/")


def _prefix(deletion: Deletion) -> str:
    return deletion.key[: deletion.key.index("/", 1) + 1]
