"""The registry of built-in and custom resource types, and the etcd key path under which each is stored.

    Resource        Key path                Reason
    pods            pods                    default: the plural name without the group
    nodes           minions                 a legacy name; see `_EXCEPTIONS`
    services        services/specs          an exception with two segments
    widgets.shop.x  shop.x/widgets          custom resources, CRDs and APIServices use group/plural

Short names match kubectl's. etcd keys do not include the object's API version.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple


class Resource(NamedTuple):
    """A Kubernetes resource type. `stored_below` is the part of the etcd key between the prefix and the namespace or name."""

    group: str
    resource: str
    kind: str
    namespaced: bool
    stored_below: str
    short_names: tuple[str, ...] = ()
    singular: str = ""
    is_custom: bool = False
    is_special: bool = False
    """Whether the objects are internal to the API server and are not served, as with range allocations and API server leases."""
    categories: tuple[str, ...] = ()

    @property
    def group_resource(self) -> str:
        """The plural name qualified with its API group, such as `pods` or `deployments.apps`."""
        return f"{self.resource}.{self.group}" if self.group else self.resource


# Each line has the format `group: resource=Kind(short names)`. A leading `*` marks a cluster-scoped resource.
_BUILT_IN = """
core: configmaps=ConfigMap(cm) endpoints=Endpoints(ep) events=Event(ev) limitranges=LimitRange(limits)
core: *namespaces=Namespace(ns) *nodes=Node(no) persistentvolumeclaims=PersistentVolumeClaim(pvc)
core: *persistentvolumes=PersistentVolume(pv) pods=Pod(po) podtemplates=PodTemplate
core: replicationcontrollers=ReplicationController(rc) resourcequotas=ResourceQuota(quota) secrets=Secret
core: serviceaccounts=ServiceAccount(sa) services=Service(svc)
apps: controllerrevisions=ControllerRevision daemonsets=DaemonSet(ds) deployments=Deployment(deploy)
apps: replicasets=ReplicaSet(rs) statefulsets=StatefulSet(sts)
autoscaling: horizontalpodautoscalers=HorizontalPodAutoscaler(hpa)
batch: cronjobs=CronJob(cj) jobs=Job
certificates.k8s.io: *certificatesigningrequests=CertificateSigningRequest(csr)
certificates.k8s.io: *clustertrustbundles=ClusterTrustBundle podcertificaterequests=PodCertificateRequest
coordination.k8s.io: leases=Lease leasecandidates=LeaseCandidate
discovery.k8s.io: endpointslices=EndpointSlice
networking.k8s.io: ingresses=Ingress(ing) networkpolicies=NetworkPolicy(netpol) *ingressclasses=IngressClass
networking.k8s.io: *ipaddresses=IPAddress(ip) *servicecidrs=ServiceCIDR *clustercidrs=ClusterCIDR(cc)
policy: poddisruptionbudgets=PodDisruptionBudget(pdb) *podsecuritypolicies=PodSecurityPolicy(psp)
rbac.authorization.k8s.io: roles=Role rolebindings=RoleBinding *clusterroles=ClusterRole
rbac.authorization.k8s.io: *clusterrolebindings=ClusterRoleBinding
storage.k8s.io: *csidrivers=CSIDriver *csinodes=CSINode *storageclasses=StorageClass(sc)
storage.k8s.io: *volumeattachments=VolumeAttachment *volumeattributesclasses=VolumeAttributesClass(vac)
storage.k8s.io: csistoragecapacities=CSIStorageCapacity
scheduling.k8s.io: *priorityclasses=PriorityClass(pc) workloads=Workload podgroups=PodGroup
scheduling.k8s.io: compositepodgroups=CompositePodGroup
lifecycle.k8s.io: evictions=Eviction evictionrequests=EvictionRequest
node.k8s.io: *runtimeclasses=RuntimeClass
flowcontrol.apiserver.k8s.io: *flowschemas=FlowSchema *prioritylevelconfigurations=PriorityLevelConfiguration
admissionregistration.k8s.io: *mutatingwebhookconfigurations=MutatingWebhookConfiguration
admissionregistration.k8s.io: *validatingwebhookconfigurations=ValidatingWebhookConfiguration
admissionregistration.k8s.io: *validatingadmissionpolicies=ValidatingAdmissionPolicy
admissionregistration.k8s.io: *validatingadmissionpolicybindings=ValidatingAdmissionPolicyBinding
admissionregistration.k8s.io: *mutatingadmissionpolicies=MutatingAdmissionPolicy
admissionregistration.k8s.io: *mutatingadmissionpolicybindings=MutatingAdmissionPolicyBinding
resource.k8s.io: resourceclaims=ResourceClaim resourceclaimtemplates=ResourceClaimTemplate *deviceclasses=DeviceClass
resource.k8s.io: *resourceslices=ResourceSlice *devicetaintrules=DeviceTaintRule
resource.k8s.io: *resourcepoolstatusrequests=ResourcePoolStatusRequest podschedulingcontexts=PodSchedulingContext
resource.k8s.io: *resourceclasses=ResourceClass resourceclaimparameters=ResourceClaimParameters
resource.k8s.io: resourceclassparameters=ResourceClassParameters
storagemigration.k8s.io: *storageversionmigrations=StorageVersionMigration
internal.apiserver.k8s.io: *storageversions=StorageVersion
apiregistration.k8s.io: *apiservices=APIService
apiextensions.k8s.io: *customresourcedefinitions=CustomResourceDefinition(crd,crds)
settings.k8s.io: podpresets=PodPreset
auditregistration.k8s.io: *auditsinks=AuditSink
"""

_EXCEPTIONS = {
    "endpoints": "services/endpoints",
    "services": "services/specs",
    "nodes": "minions",
    "replicationcontrollers": "controllers",
    "ingresses": "ingress",
    "podsecuritypolicies": "podsecuritypolicy",
    "apiservices": "apiregistration.k8s.io/apiservices",
    "customresourcedefinitions": "apiextensions.k8s.io/customresourcedefinitions",
}

_SPECIAL = (
    Resource("", "ranges", "RangeAllocation", False, "ranges", is_special=True),
    Resource("", "masterleases", "Endpoints", False, "masterleases", is_special=True),
    Resource("", "peerserverleases", "Endpoints", False, "peerserverleases", is_special=True),
)
SPECIAL = frozenset(resource.resource for resource in _SPECIAL)
"""The names of the API server's internal resources (range allocations and leases). Their objects are named by the etcd
key alone, and their values are never encrypted.
"""

_IN_ALL = frozenset(
    (
        "pods", "replicationcontrollers", "services", "daemonsets", "deployments", "replicasets", "statefulsets",
        "horizontalpodautoscalers", "cronjobs", "jobs",
    )
)  # fmt: skip
"""The built-in resources that `kubectl get all` lists."""


def _read_built_in() -> Iterator[Resource]:
    for line in _BUILT_IN.split("\n"):
        group, colon, words = line.partition(": ")
        for word in words.split() if colon else ():
            plural, _, rest = word.partition("=")
            kind, _, short = rest.rstrip(")").partition("(")
            plural, namespaced = plural.lstrip("*"), not plural.startswith("*")
            categories = ("all",) if plural in _IN_ALL else ()
            yield Resource(
                "" if group == "core" else group,
                plural,
                kind,
                namespaced,
                _EXCEPTIONS.get(plural, plural),
                tuple(short.split(",")) if short else (),
                kind.lower(),
                categories=categories,
            )


BUILT_IN: tuple[Resource, ...] = (*_read_built_in(), *_SPECIAL)
_GROUPS = frozenset(resource.group for resource in BUILT_IN) | {
    f"{name}.k8s.io" for name in ("auditregistration", "authentication", "authorization", "events", "settings")
}
"""The built-in API groups, including groups that have no stored objects and groups that have been removed."""


def is_of_kubernetes(group: str) -> bool:
    """Check whether an API group is built into Kubernetes, such as the core group, `apps` or `storage.k8s.io`.

    A CRD's group must contain a dot, but may also end in `k8s.io`, as `snapshot.storage.k8s.io` does.
    """
    return "." not in group or group in _GROUPS


class Resources:
    """The resource types of a cluster: the built-in types, followed by the custom types in the order given."""

    def __init__(self, custom: Iterable[Resource] = ()) -> None:
        self._all = (*BUILT_IN, *custom)
        self._by_place: dict[str, Resource] = {}
        self._by_name: dict[str, Resource] = {}
        for resource in self._all:
            self._by_place.setdefault(resource.stored_below, resource)  # A CRD cannot override a built-in resource.
            for name in (resource.resource, resource.singular, resource.kind.lower(), *resource.short_names):
                self._by_name.setdefault(f"{name}.{resource.group}", resource)
                if not resource.is_special:
                    self._by_name.setdefault(name, resource)

    def __iter__(self) -> Iterator[Resource]:
        return iter(self._all)

    def find(self, text: str) -> Resource | None:
        """Look up a resource by a name such as `deploy`, `Deployment`, `deployments.apps` or `deployments.v1.apps`.
        Return None if it is unknown.
        """
        # Core Events and `events.k8s.io` Events are stored under the same keys.
        wanted = text.lower().removesuffix(".events.k8s.io")
        found = self._by_name.get(wanted)
        if found is None and wanted.count(".") > 1:
            plural, _, group = wanted.split(".", 2)
            found = self._by_name.get(f"{plural}.{group}")
        return found

    def stored_at(self, prefix: str) -> Resource | None:
        """Return the resource stored under a key path such as `pods`, `services/specs` or `shop.example.com/orders`, if any."""
        return self._by_place.get(prefix)

    def of_kind(self, group: str, kind: str) -> Resource | None:
        """Return the resource for an API group and kind, or None if it is unknown."""
        found = self._by_name.get(f"{kind.lower()}.{group}")
        return found if found is not None and found.kind == kind else None

    def in_category(self, name: str) -> tuple[Resource, ...]:
        """Return the resources in a category such as `all`, in registry order."""
        return tuple(resource for resource in self._all if name in resource.categories)

    @property
    def custom(self) -> tuple[Resource, ...]:
        """The custom resource types."""
        return tuple(resource for resource in self._all if resource.is_custom)
