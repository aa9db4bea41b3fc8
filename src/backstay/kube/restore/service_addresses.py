"""The addresses and node ports of Services: those that others have taken since the backup, and those that a restore has changed.

The API server assigns an address unless somebody requests one. An assigned address can be replaced by another. A requested address
may be in firewalls and load balancers, so the restore does not replace it: the user has to decide.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from backstay.kube.export.strip_by_kind import requested_addresses
from backstay.kube.safe_access import mapping, mappings, text
from backstay.kube.values import Identity, JsonObject


class Taken(NamedTuple):
    """An address of a deleted Service that another Service, `holder`, has now. `field` is the field of the specification."""

    field: str
    value: str
    holder: str
    is_requested: bool

    def __str__(self) -> str:
        return f"{self.field} {self.value} is in use by {self.holder}"


class AddressChange(NamedTuple):
    """An address that an object had in the source, and the one that it has `now`, which is empty if it has none yet."""

    field: str
    before: str
    now: str

    def __str__(self) -> str:
        return f"{self.field} {self.before} -> {self.now or 'none yet'}"


class Addresses:
    """The addresses and node ports in the cluster, and the Service that has each of them."""

    def __init__(self, services: Iterable[JsonObject]) -> None:
        self._holders = {
            address: f"services/{text(service, 'metadata', 'name')} in {text(service, 'metadata', 'namespace')}"
            for service in services
            for address in _addresses(service)
        }

    def taken(self, service: JsonObject) -> list[Taken]:
        """The addresses of a deleted Service that other Services have now."""
        requested = requested_addresses(service)
        return [
            Taken(field, value, holder, field in requested)
            for field, value in _addresses(service)
            if (holder := self._holders.get((field, value)))
        ]


def changed_addresses(identity: Identity, stored: JsonObject, living: JsonObject) -> list[AddressChange]:
    """How the addresses of a Service, an Ingress or a Gateway differ from the source. Empty for other objects."""
    if identity.kind not in ("Service", "Ingress", "Gateway"):
        return []
    before, now = _by_field(stored), _by_field(living)
    return [
        AddressChange(field, ", ".join(sorted(old)), ", ".join(sorted(now.get(field, ()))))
        for field, old in before.items()
        if not old <= now.get(field, set())
    ]


def _by_field(obj: JsonObject) -> dict[str, set[str]]:
    entries = (*mappings(obj, "status", "loadBalancer", "ingress"), *mappings(obj, "status", "addresses"))
    external = filter(None, (text(entry, name) for entry in entries for name in ("ip", "hostname", "value")))
    found: dict[str, set[str]] = {}
    for field, value in (*_addresses(obj), *(("external address", address) for address in external)):
        found.setdefault(field, set()).add(value)
    return found


def with_assigned_addresses(stored: JsonObject, living: JsonObject) -> JsonObject:
    """The Service `stored` with the addresses of `living`, where nobody has asked for the old ones. Clients use the new ones."""
    requested = requested_addresses(stored)
    spec = dict(mapping(stored, "spec"))
    present = mapping(living, "spec")
    are_assigned = not {spec.get("clusterIP"), present.get("clusterIP")} & {None, "", "None"}
    if are_assigned and requested.isdisjoint(("clusterIP", "clusterIPs")):
        spec |= {name: present[name] for name in ("clusterIP", "clusterIPs") if name in spec and name in present}
    if "healthCheckNodePort" not in requested and "healthCheckNodePort" in spec.keys() & present.keys():
        spec["healthCheckNodePort"] = present["healthCheckNodePort"]
    assigned = {_port(port): port["nodePort"] for port in mappings(present, "ports") if port.get("nodePort")}
    if assigned and "nodePort" not in requested and "ports" in spec:
        spec["ports"] = [
            {**port, "nodePort": assigned[_port(port)]} if "nodePort" in port and _port(port) in assigned else port
            for port in mappings(spec, "ports")
        ]
    return {**stored, "spec": spec}


def has_addresses(service: JsonObject) -> bool:
    """Whether clients may use an address that a new Service of this name would not get."""
    return bool(_by_field(service))


def _port(port: JsonObject) -> tuple[object, object]:
    return port.get("port"), port.get("protocol", "TCP")


def without(service: JsonObject, fields: Iterable[str]) -> JsonObject:
    """The Service without some of its addresses, so that the server assigns new ones."""
    gone = set(fields)
    if "clusterIP" in gone:
        gone.add("clusterIPs")
    spec = {name: value for name, value in mapping(service, "spec").items() if name not in gone}
    if "nodePort" in gone:
        spec["ports"] = [
            {name: value for name, value in port.items() if name != "nodePort"} for port in mappings(spec, "ports")
        ]
    return {**service, "spec": spec}


def _addresses(service: JsonObject) -> Iterator[tuple[str, str]]:
    spec = mapping(service, "spec")
    many = spec.get("clusterIPs")
    for address in dict.fromkeys([spec.get("clusterIP"), *(many if isinstance(many, list) else ())]):
        if address and address != "None":
            yield "clusterIP", str(address)
    for port in mappings(spec, "ports"):
        if port.get("nodePort"):
            yield "nodePort", str(port["nodePort"])
    if spec.get("healthCheckNodePort"):
        yield "healthCheckNodePort", str(spec["healthCheckNodePort"])
