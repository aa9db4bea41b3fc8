"""`backstay kube`: Kubernetes objects in any source, shown like in kubectl. `options` opens them."""
