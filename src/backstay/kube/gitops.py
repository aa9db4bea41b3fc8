"""Recognizes objects that Argo CD or Flux keep equal to a git repository."""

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
"""The labels and annotations by which each tool finds its objects."""
INSTANCE_LABEL = "app.kubernetes.io/instance"
"""By default, Argo CD before 3.0 finds its objects by this label. Helm charts set it too, so it does not identify the tool."""
MANAGERS = {
    "argocd-controller": "Argo CD",
    "argocd-application-controller": "Argo CD",
    "kustomize-controller": "Flux",
}


def gitops_tool(obj: JsonObject | None) -> str:
    """The name of the tool that manages the object; empty if there is none."""
    metadata = mapping(obj, "metadata")
    tools = [TRACKING.get(name) for part in ("labels", "annotations") for name in mapping(metadata, part)]
    tools += [MANAGERS.get(text(entry, "manager")) for entry in mappings(metadata, "managedFields")]
    return next(filter(None, tools), "")
