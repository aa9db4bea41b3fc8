"""Groups Kubernetes kinds into familiar categories, such as workloads, services, configuration and storage."""

from enum import Enum

from backstay.kube.values import Identity


class Category(Enum):
    """The functional category of an object. Members are defined in display order."""

    WORKLOADS = "workloads"
    SERVICES = "services"
    CONFIGURATION = "configuration"
    STORAGE = "storage"
    RBAC = "RBAC"
    CLUSTER = "cluster"
    EVENTS = "events"
    CUSTOM = "custom"
    OTHER = "other"
    """Keys that do not hold a Kubernetes object."""


_MEMBERS = {
    Category.WORKLOADS: """
        pods podtemplates replicationcontrollers deployments replicasets statefulsets daemonsets controllerrevisions jobs
        cronjobs horizontalpodautoscalers poddisruptionbudgets workloads podgroups compositepodgroups evictions
        evictionrequests podpresets
    """,
    Category.SERVICES: """
        services endpoints endpointslices ingresses ingressclasses networkpolicies ipaddresses servicecidrs clustercidrs
    """,
    Category.CONFIGURATION: "configmaps secrets limitranges resourcequotas",
    Category.STORAGE: """
        persistentvolumes persistentvolumeclaims storageclasses volumeattachments volumeattributesclasses csidrivers csinodes
        csistoragecapacities
    """,
    Category.RBAC: "roles rolebindings clusterroles clusterrolebindings",
    Category.EVENTS: "events",
    Category.CUSTOM: "customresourcedefinitions",
}
_BY_RESOURCE = {resource: category for category, resources in _MEMBERS.items() for resource in resources.split()}


def category_of(identity: Identity, *, is_custom: bool) -> Category:
    """Return the category of an object. `is_custom` is true if its kind is defined by a CustomResourceDefinition."""
    if not identity.resource:
        return Category.OTHER
    if is_custom or not identity.kind:
        # An unknown kind belongs to a deleted CustomResourceDefinition or to another Kubernetes release.
        return Category.CUSTOM
    return _BY_RESOURCE.get(identity.resource, Category.CLUSTER)
