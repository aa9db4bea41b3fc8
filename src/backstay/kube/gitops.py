"""Detect objects that Argo CD or Flux synchronises from a Git repository."""

from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import JsonObject

TRACKING = {
    "argocd.argoproj.io/tracking-id": "Argo CD",
    "argocd.argoproj.io/instance": "Argo CD",
    "kustomize.toolkit.fluxcd.io/name": "Flux",
    "kustomize.toolkit.fluxcd.io/namespace": "Flux",
    "helm.toolkit.fluxcd.io/name": "Flux",
    "helm.toolkit.fluxcd.io/namespace": "Flux",
}
"""The labels and annotations that each GitOps tool uses to track its objects."""
INSTANCE_LABEL = "app.kubernetes.io/instance"
"""The default tracking label of Argo CD before version 3.0. Helm charts also set this label, so it does not identify the tool."""
MANAGERS = {
    "argocd-controller": "Argo CD",
    "argocd-application-controller": "Argo CD",
    "kustomize-controller": "Flux",
}


def gitops_tool(obj: JsonObject | None) -> str:
    """Return the name of the GitOps tool that manages the object, or an empty string if there is none."""
    metadata = mapping(obj, "metadata")
    tools = [TRACKING.get(name) for part in ("labels", "annotations") for name in mapping(metadata, part)]
    tools += [MANAGERS.get(text(entry, "manager")) for entry in mappings(metadata, "managedFields")]
    return next(filter(None, tools), "")
