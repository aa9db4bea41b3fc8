"""Apply patches to the objects that they target, and detect patches that do not match any object."""

import base64
import copy
from collections.abc import Callable, Iterator, Sequence

from backstay import errors
from backstay.formats.size_limits import SizeBudget
from backstay.kube.patches.json_patch import apply_operations, growth_budget
from backstay.kube.patches.merge_patch import merge
from backstay.kube.patches.patch_file import Patch
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject

_IDENTITY = (("apiVersion",), ("kind",), ("metadata", "name"), ("metadata", "namespace"), ("metadata", "uid"))


class Patcher:
    """The patches that one command applies to Kubernetes objects.

    `find_volume` looks up a PersistentVolume by name, as it will exist in the target cluster. When a namespace is
    copied, patches can also select objects by the name of the original namespace (`copied_from`).
    """

    def __init__(
        self, patches: Sequence[Patch], find_volume: Callable[[str], JsonObject | None], copied_from: str = ""
    ) -> None:
        self._patches = patches
        self._find_volume = find_volume
        self._copied_from = copied_from
        self._fitting: dict[Patch, dict[Identity, None]] = {patch: {} for patch in patches}

    def apply(
        self, identity: Identity, obj: JsonObject, *, is_revision: bool = False, stored: JsonObject | None = None
    ) -> JsonObject:
        """Patch an object that the user selected, and record which patches matched.

        A workload's rollout revision (`is_revision`) is patched only if the patch's target specifies a kind.

        If fields have been stripped from `obj` for export, pass the original as `stored`, so that a patch that removes
        one of those fields does not fail.
        """
        patches = [
            patch for patch in self._targeting(identity, obj) if not is_revision or "kind" in patch.target.patterns
        ]
        for patch in patches:
            self._fitting[patch][identity] = None
        return self._patched(identity, obj, patches, stored)

    def preview(self, identity: Identity, obj: JsonObject) -> JsonObject:
        """Return a patched copy of the object, or `obj` itself if no patch targets it. Raise `PatchInvalid` if a patch
        cannot be applied.
        """
        return self._patched(identity, obj, self._targeting(identity, obj))

    def require_all_used(self) -> None:
        """Raise `PatchInvalid` if a patch did not match any object passed to `apply`."""
        for patch in self._patches:
            if not self._fitting[patch]:
                raise errors.PatchInvalid(
                    "a patch does not match any of the selected objects",
                    where=patch.place,
                    next_step="correct the patch's target or remove the patch. Specify the kind as it appears in the "
                    "object, such as Deployment. Patches do not apply to skipped objects or to objects created by "
                    "controllers",
                )

    def warnings(self) -> Iterator[str]:
        """Yield a warning for each patch that has no target and matches several objects, because kustomize would apply
        it to only one.
        """
        for patch, fitting in self._fitting.items():
            if not patch.has_target and len(fitting) > 1:
                yield (
                    f"the patch at {patch.place} has no target and matches {len(fitting)} objects: "
                    f"{', '.join(map(str, fitting))}. To patch only one of them, add `apiVersion` and "
                    "`metadata.namespace`"
                )

    def _targeting(self, identity: Identity, obj: JsonObject) -> list[Patch]:
        names = [identity]
        if self._copied_from and identity.namespace:
            names.append(identity._replace(namespace=self._copied_from))
        return [patch for patch in self._patches if any(patch.target.fits(name, obj) for name in names)]

    def _patched(
        self, identity: Identity, obj: JsonObject, patches: Sequence[Patch], stored: JsonObject | None = None
    ) -> JsonObject:
        if not patches:
            return obj
        patched = copy.deepcopy(obj)
        budget = growth_budget()
        for patch in patches:
            try:
                patched = _apply(patch, identity, patched, stored, budget)
            except ValueError as problem:
                raise errors.PatchInvalid(
                    f"a patch cannot be applied to {identity}",
                    where=patch.place,
                    why=str(problem),
                    next_step="correct the patch or narrow its target",
                ) from problem
        if identity.group_resource == "persistentvolumeclaims" and self._has_left_its_class(obj, patched):
            del patched["spec"]["volumeName"]  # Kubernetes cannot bind a PVC to a volume of a different storage class.
        return patched

    def _has_left_its_class(self, claim: JsonObject, patched: JsonObject) -> bool:
        """Check whether the patch changed the PVC's storage class so that it no longer matches its volume."""
        name, wanted = text(patched, "spec", "volumeName"), _storage_class(patched)
        volume = self._find_volume(name) if name and wanted != _storage_class(claim) else None
        return volume is not None and _storage_class(volume) != wanted


def _apply(
    patch: Patch, identity: Identity, obj: JsonObject, stored: JsonObject | None, budget: SizeBudget
) -> JsonObject:
    if isinstance(patch.content, list):
        patched = apply_operations(obj, patch.content, stored, budget)
    else:
        patched = merge(obj, patch.content, is_strategic=is_of_kubernetes(identity.group))
    for path in _IDENTITY:
        if text(patched, *path) != text(obj, *path):
            raise ValueError(f"a patch must not change {'.'.join(path)}")
    if identity.group_resource == "secrets" and (values := mapping(patched, "stringData")):
        if not all(isinstance(value, str) for value in values.values()):
            raise ValueError("the values of stringData must be strings")
        encoded = {name: base64.b64encode(value.encode()).decode() for name, value in values.items()}
        # Move `stringData` into `data`, as the API server does.
        patched = merge(patched, {"stringData": None, "data": encoded})
    return patched


def _storage_class(obj: JsonObject) -> str:
    return text(obj, "spec", "storageClassName")
