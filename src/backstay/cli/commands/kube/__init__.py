"""The `backstay kube` commands, which display Kubernetes objects from any source in the style of kubectl. The `options`
module opens the sources.
"""
