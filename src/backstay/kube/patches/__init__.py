"""The `--patch` option of `kube restore` and `kube export`, which modifies objects as they are restored or exported.

* `patch_file` reads a file in the format of kustomize's `patches`.
* `patcher` applies the patches to the objects that they target.
* `json_patch` implements RFC 6902.
* `merge_patch` implements RFC 7386 and the list merging of Kubernetes strategic merge patches.
"""
