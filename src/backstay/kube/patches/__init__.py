"""Changes objects on their way out of a source: the option --patch of `kube restore` and `kube export`.

patch_file     reads a file that is written like kustomize's `patches`
patcher        applies the patches to the objects that they target
json_patch     RFC 6902
merge_patch    RFC 7386, and the part of Kubernetes' strategic merge patch that merges lists by name
"""
